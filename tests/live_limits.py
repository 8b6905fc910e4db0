"""Once this is imported, compiled code follows each assignment to a name in `eraft.limits`."""

import sys
from types import ModuleType

from eraft import limits


class _Limits(ModuleType):
    def __setattr__(self, name, value):
        super().__setattr__(name, value)
        if constants := sys.modules.get("eraft._core.constants"):
            constants.reload()


limits.__class__ = _Limits

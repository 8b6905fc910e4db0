"""A pause of the garbage collector, which speeds up the import of many Python modules."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def uncollected(*, freeze: bool = False) -> Iterator[None]:
    """Pause the garbage collector, which takes a tenth of the time of imports and frees little.

    With `freeze`, later collections skip all objects that exist by the end.
    """
    gc.disable()
    try:
        yield
    finally:
        if freeze:
            gc.freeze()
        gc.enable()

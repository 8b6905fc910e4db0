"""The values of the C variables in constants.pxd, which explains their use.

Cython's `import *` assigns each imported name to the C variable of that name, if there is one.
"""

from eraft import limits
from eraft.features import *  # no-cython-lint
from eraft.limits import *  # no-cython-lint

cdef extern from *:
    """
    #pragma GCC diagnostic ignored "-Wattributes"
    static int __pyx_import_star(PyObject *);
    """
    # Cython generates this function for `import *`, which a function itself may not contain.
    int import_star "__pyx_import_star"(module) except -1


def reload():
    """Copy the limits again, for tests that change them."""
    import_star(limits)

"""The memory layout of `eraft.types.Message`; see raft_message.pyx."""

from cpython.object cimport PyObject

cdef enum:
    FIELDS = 12

cdef extern from *:
    """
    /* Python lays the slots of a class out in alphabetical order. */
    typedef struct {
        PyObject_HEAD
        PyObject *commit, *context, *entries, *gid, *hint, *index;
        PyObject *kind, *log_term, *reject, *sender, *term, *to;
    } eraft_message;
    """
    ctypedef class eraft.types.Message [object eraft_message, check_size error]:
        cdef object commit, context, entries, gid, hint, index
        cdef object kind, log_term, reject, sender, term, to


cdef inline PyObject **slots_of(object message) noexcept:
    return <PyObject **>(<PyObject *>message + 1)


cpdef Message new_message(
    kind, gid, sender, to, term, index, log_term, commit, context, hint, reject, entries
)

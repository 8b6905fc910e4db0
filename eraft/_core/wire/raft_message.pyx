"""`eraft.types.Message` as a C struct: compiled code reads its fields without a lookup.

The class stays a Python dataclass, whose constructor is interpreted. So `frames` and the Raft core
call `new_message`, which fills the slots directly. The import fails if Python lays them out in
another order than raft_message.pxd expects.
"""

from cpython.object cimport PyObject, PyTypeObject
from cpython.ref cimport Py_INCREF

cdef extern from "Python.h":
    object PyType_GenericAlloc(PyTypeObject *type, Py_ssize_t items)


cpdef Message new_message(
    kind, gid, sender, to, term, index, log_term, commit, context, hint, reject, entries
):
    cdef Message message = <Message>PyType_GenericAlloc(<PyTypeObject *>Message, 0)
    for i in range(FIELDS):  # an assignment releases the old value
        Py_INCREF(None)
        slots_of(message)[i] = <PyObject *>None
    message.kind = kind
    message.gid = gid
    message.sender = sender
    message.to = to
    message.term = term
    message.index = index
    message.log_term = log_term
    message.commit = commit
    message.context = context
    message.hint = hint
    message.reject = reject
    message.entries = entries
    return message


if new_message(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11) != Message(*range(FIELDS)):
    raise ImportError("this Python lays out the slots of a Message in another order")

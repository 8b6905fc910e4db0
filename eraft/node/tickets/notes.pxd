cimport cython

from eraft.node.turn cimport Turn


@cython.final
cdef class Note:
    cdef readonly object client
    cdef readonly tuple name
    cdef double delivered_s
    cdef object key, properties
    cdef bint is_stored, is_presumed
    cdef public bint may_have_failed
    cdef readonly Py_ssize_t returns
    cdef Py_ssize_t reads


@cython.final
cdef class Notes:
    cdef readonly dict awaited
    cdef dict _returns
    cdef object _router, _relays, _confirms_first
    cdef Turn _turn

    @cython.locals(note=Note)
    cpdef expect(self, client, command, key, job)

    cpdef forget(self, Note note)

    cdef _read(self, Note note, key)

    @cython.locals(note=Note)
    cpdef bint on_stored(self, tuple name, double since_s) except -1

    @cython.locals(notes=list)
    cdef _remove(self, Note note)

cimport cython


@cython.final
cdef class Note:
    cdef readonly object client
    cdef tuple name
    cdef bint is_stored


@cython.final
cdef class Notes:
    cdef readonly dict awaited
    cdef object _router, _channel, _confirms_first

    @cython.locals(note=Note)
    cpdef expect(self, client, key, job)

    cpdef forget(self, Note note)

    @cython.locals(notes=list, note=Note)
    cdef bint _on_stored(self, tuple name) except -1

    @cython.locals(notes=list)
    cdef _remove(self, Note note)

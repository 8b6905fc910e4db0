cimport cython


cdef bytes _MESSAGE_START, _TAG_NAME, _TASK_NAME
cdef tuple _CONTROL
cdef Py_ssize_t _KEY_AND_ELEMENT, _PROPERTIES_BYTES, _TAG_BYTES


@cython.locals(key=bytes, message=bytes, start=Py_ssize_t, end=Py_ssize_t)
cpdef bytes delivery_tag(reply)

cpdef bint is_task(bytes message) except -1

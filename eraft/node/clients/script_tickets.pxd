cimport cython

from eraft.node.clients.connection cimport Connection


cdef object _ALL


@cython.locals(key=bytes)
cpdef reserve(Connection connection, list keys)

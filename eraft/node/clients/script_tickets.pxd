from eraft.node.clients.connection cimport Connection


cdef object _ALL


cpdef reserve(Connection connection)

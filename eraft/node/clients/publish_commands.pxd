cimport cython

from eraft._core.client.resp cimport Parser
from eraft.node.clients.connection cimport Connection


@cython.locals(parser=Parser)
cpdef admit_or(dispatch, Connection connection, list args)


@cython.locals(parser=Parser)
cdef _find_queue(Connection connection, list args)

cdef bint _has_unrelayed(Connection connection) except -1

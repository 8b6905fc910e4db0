cimport cython
from libc.stdint cimport int64_t

from eraft._core.client.resp cimport Parser
cimport eraft._core.constants as limits
from eraft._shared.base_classes cimport Budget
from eraft._shared.pending_replies cimport Queue
from eraft.node.clients.connection cimport Connection


@cython.locals(
    parser=Parser, replies=Queue, budget=Budget, stop_bytes=int64_t, large=bint,
    before_bytes=Py_ssize_t, parsed_bytes=Py_ssize_t, items=list,
)
cpdef parse_input(Connection connection)

cpdef buffer_input(Connection connection, data)

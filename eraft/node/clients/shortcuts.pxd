cimport cython
from libc.stdint cimport int64_t

cimport eraft._core.constants as limits
from eraft._shared.pending_replies cimport Calls
from eraft.node.clients.blocking.blocked_command cimport Blocked
cimport eraft.node.clients.cluster.script_commands as script_commands
from eraft.node.clients.connection cimport Connection
cimport eraft.node.clients.standalone.relayed_commands as relayed_commands


cdef Py_ssize_t KEYS_AT
cdef dict SCRIPTS
cdef frozenset BY_TEXT


cpdef admit(dispatch, Connection connection, list args)
cdef bint _may_skip_dispatch(Connection connection) except -1


@cython.locals(calls=Calls)
cdef _count_call(Connection connection, name, int64_t work_bytes)

cpdef bint _run_script(Connection connection, name, list args) except -1
cdef bint _allows_only_key(Connection connection, spec, list args) except -1
cpdef bint _publish(Connection connection, name, list args) except -1
cdef bint _repeat(Connection connection, Blocked blocked) except -1


@cython.locals(blocked=Blocked)
cdef bint _take_shortcut(Connection connection, list args) except -1

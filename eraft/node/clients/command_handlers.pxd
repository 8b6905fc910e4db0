cimport cython

cimport eraft._core.constants as limits
from eraft._shared.base_classes cimport SessionBase
from eraft.node.clients.connection cimport Connection
from eraft.node.routing.router cimport Router
from eraft.node.turn cimport Turn


cdef object _LOCAL, _ONCE, _SCRIPT, _SENTINEL
cdef tuple _VALIDATED_BY_HANDLER, _ON_KEYS
cdef dict _CLUSTER, _STANDALONE


@cython.locals(session=SessionBase)
cpdef _on_command(Connection connection, list args, since_s=*)

cdef bint _hold_before_lookup(Connection connection, list args, since_s) except -1
cdef bint _compiles(Connection connection, list args) except -1


@cython.locals(session=SessionBase, routes=Router, is_early=bint)
cdef _look_up(Connection connection, list args, since_s)


@cython.locals(session=SessionBase, turn=Turn, before_bytes=Py_ssize_t, reply_bytes=Py_ssize_t)
cdef _admit(Connection connection, spec, list args)

cdef _execute(Connection connection, spec, list args, since_s)
cdef bint _runs_scripts_at_once(Connection connection, spec, list args) except -1
cdef _count_call(Connection connection, name)
cdef _refuse(Connection connection, list args, reply)


@cython.locals(session=SessionBase, is_relaying=bint)
cpdef _server_command(Connection connection, spec, list args, since_s)

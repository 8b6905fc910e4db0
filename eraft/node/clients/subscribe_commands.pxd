cimport cython

cimport eraft._core.constants as limits
from eraft._shared.base_classes cimport SessionBase
from eraft.node.clients.connection cimport Connection


cdef object _SUBSCRIBE, _SHARD, _SKIP


cpdef check_allowed(SessionBase session, spec)
cpdef bint may_follow_barrier(SessionBase session, spec) except -1


@cython.locals(session=SessionBase, names=list, now=list)
cpdef execute(Connection connection, spec, list args, since_s)


@cython.locals(session=SessionBase)
cpdef bint hold_for_messages(Connection connection, spec, list args) except -1

cdef bint _hold_for_earlier(Connection connection, spec, list args) except -1
cdef _follow(Connection connection, scope, list names)

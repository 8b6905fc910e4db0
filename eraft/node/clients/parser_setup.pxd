cimport cython

from eraft._core.client.resp cimport Parser
from eraft._shared.base_classes cimport SessionBase
from eraft.node.relay.relays cimport Relays
from eraft.node.routing.router cimport Router


cdef object _ON, _SENTINEL
cdef Py_ssize_t _FAST_WATCHED_KEY_BYTES


@cython.locals(router=Router, relays=Relays, is_watch_known=bint)
cpdef follow_session(Parser parser, SessionBase session, service)

cpdef follow_fast_path(Parser parser, SessionBase session, service)
cdef bint _allows_fast_path(SessionBase session) except -1
cdef bint _is_undisturbed(service) except -1


@cython.locals(key=bytes)
cdef bytes _encode_watched(watched, bytes tag)

cpdef follow_redirects(Parser parser, SessionBase session, service)
cpdef frozenset follow_user(Parser parser, account, service, bint is_provisional)

cimport cython

cimport eraft._core.constants as limits
cimport eraft._core.wire.reply as resp
from eraft.node.clients.connection cimport Connection
cimport eraft.node.clients.script_tickets as script_tickets
cimport eraft.node.execution.invocation as invocation
from eraft.node.relay.relay_queue cimport RelayQueue


cdef object _KEYSPACE, _WRITE
cdef Py_ssize_t _SHORT_KEY_BYTES, KEYS_AT, LONG_READS, READS, WRITES
cdef frozenset BY_SHA1, BY_TEXT


cpdef execute(Connection connection, spec, list args, double since_s)


@cython.locals(queue=RelayQueue)
cpdef run_script(Connection connection, spec, list args, double since_s)
cpdef bint has_unrelayed(Connection connection) except -1


@cython.locals(queue=RelayQueue)
cpdef RelayQueue enter(Connection connection, int kind, spec, list args, double since_s)

cpdef send(Connection connection, RelayQueue queue, list command, double since_s, kind=*)


@cython.locals(sha1s=list, texts=list, script=list, encoded=bytes, size_bytes=Py_ssize_t)
cpdef send_to_write_set(
    Connection connection, RelayQueue queue, list command, scripts, double since_s, serial=*
)

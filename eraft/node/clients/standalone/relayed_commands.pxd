cimport cython

cimport eraft.node.clients.script_tickets as script_tickets
from eraft.node.clients.connection cimport Connection
from eraft.node.relay.relay_queue cimport RelayQueue


cdef object _KEYSPACE, _WRITE
cdef Py_ssize_t _SHORT_KEY_BYTES


cpdef execute(Connection connection, spec, list args, double since_s)
cpdef run_script(Connection connection, spec, list args, double since_s)
cpdef bint has_unrelayed(Connection connection) except -1


@cython.locals(queue=RelayQueue)
cpdef RelayQueue enter(Connection connection, int kind, spec, list args, double since_s)

cpdef send(Connection connection, RelayQueue queue, list command, double since_s, kind=*)


@cython.locals(sha1s=list, texts=list, script=list, encoded=bytes, size_bytes=Py_ssize_t)
cpdef send_to_write_set(
    Connection connection, RelayQueue queue, list command, scripts, double since_s, serial=*
)

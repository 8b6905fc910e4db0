cimport cython

cimport eraft._core.kv.apply as apply
cimport eraft._core.wire.reply as resp


cpdef bytes encode_request(tuple attempt, users, bytes commands, list scripts, witness=*)


@cython.locals(end=Py_ssize_t)
cpdef tuple decode_request(bytes body)
cpdef bytes encode_answer(tuple attempt, answer, data, gid=*, events_index=*)


cpdef tuple decode_answer(bytes body)
cdef _check_head(bytes body, Py_ssize_t size_bytes)
cpdef list decode_command(bytes data)
cpdef tuple read_command(bytes data, Py_ssize_t offset)

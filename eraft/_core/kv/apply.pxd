cpdef tuple read_command(payload, Py_ssize_t offset)

"""The reader of logged commands, for compiled callers; see apply.pyx."""

cpdef tuple read_command(payload, Py_ssize_t offset)

cpdef flatten(reply, int protocol, list flat, Py_ssize_t max_items)
cpdef unflatten(items)
cpdef integer(number)

"""The record layer of a TLS connection, which encrypts and decrypts in memory.

`sockets`, the log writer and the connections to peers do their own I/O, so they cannot use the
event loop's TLS. They pass their bytes through a `RecordLayer`, which calls the C object behind
Python's `ssl` directly.

The twin `eraft._pure.wire.tls_records` documents the interface.
"""

import ssl

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_FromStringAndSize
from cpython.bytes cimport PyBytes_FromStringAndSize

from eraft import limits
from eraft._pure.wire.tls_records import RECORD_BYTES

cdef Py_ssize_t _piece_bytes = limits.TLS_READ_BYTES
cdef object _record_bytes = RECORD_BYTES


cdef class RecordLayer:
    def __init__(self, context, server_name=None):
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_name is None, server_name)
        # The methods of `SSLObject` are interpreted, and only call those of this C object.
        inner = getattr(self.tls, "_sslobj", self.tls)
        self._read = inner.read
        self._write = inner.write
        self._feed = self.incoming.write
        self._take = self.outgoing.read

    cpdef bytes encrypt(self, data):
        cdef Py_ssize_t at = 0
        cdef Py_ssize_t size = len(data)
        cdef list records
        # A write may take only a part of the data, because a client can ask for small records.
        if 0 < size <= _piece_bytes:
            at = self._write(data)
        if at == size:
            return self._take()
        records = []
        data = memoryview(data)
        while at < size:
            at += <Py_ssize_t>self._write(data[at:at + _piece_bytes])
            records.append(self._take())
        return b"".join(records)

    def decrypt(self, bytes data not None, buffer):
        return self.decrypt_from(data, len(data), buffer)

    def plaintext(self, bytes data not None):
        # The buffer stays uninitialized. It has room for a whole record, and most frames of a peer
        # are so small that zeroing it would take more instructions than decrypting them.
        buffer = PyByteArray_FromStringAndSize(
            NULL, self.incoming.pending + len(data) + _record_bytes
        )
        cdef Py_ssize_t size = self.decrypt_from(data, len(data), memoryview(buffer))
        return PyBytes_FromStringAndSize(PyByteArray_AS_STRING(buffer), size)

    cdef Py_ssize_t decrypt_from(self, const char *data, Py_ssize_t size, buffer) except -1:
        cdef Py_ssize_t at = 0
        cdef Py_ssize_t filled = 0
        cdef Py_ssize_t piece
        while not self.ended:
            piece = min(size - at, _piece_bytes)
            self._feed(PyBytes_FromStringAndSize(data + at, piece))
            filled = self._read_all(buffer, filled)
            at += piece
            if at == size:
                break
        return filled

    cdef Py_ssize_t _read_all(self, buffer, Py_ssize_t filled) except -1:
        """Append the plaintext of all complete records; return how much `buffer` has then."""
        cdef Py_ssize_t found
        # A read without input raises an exception, which is slow. So stop once `incoming` is empty.
        # That misses nothing: OpenSSL does not read ahead, and each call takes a whole record.
        try:
            while True:
                found = self._read(_record_bytes, buffer[filled:] if filled else buffer)
                filled += found
                self.ended = found == 0
                if self.ended or not self.incoming.pending:
                    return filled
        except ssl.SSLWantReadError:
            return filled

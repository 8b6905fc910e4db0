"""The framing of connections between nodes, and the encoding of Raft messages.

A node encodes all that it sends to a peer here. `eraft.net.peers` feeds the arriving bytes to a
`FrameReader`, which checks each frame and returns its body. Every replicated byte passes both, so
headers are copied as packed C structs, and a body grows in the object that the reader returns.

The twin `eraft._pure.wire.frames` documents the interface, the format and the kinds of frames.
"""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport (
    PyBytes_AS_STRING,
    PyBytes_CheckExact,
    PyBytes_FromStringAndSize,
    PyBytes_GET_SIZE,
)
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_AsUnsignedLongLong
from cpython.ref cimport Py_CLEAR, Py_XDECREF, PyObject
from libc.stdint cimport INT64_MAX, INT64_MIN, UINT32_MAX, uint32_t, uint64_t
from libc.string cimport memcpy, memset

from eraft._core.wire.checksum_h cimport eraft_checksum_init, eraft_crc32
from eraft._core.wire.raft_message cimport FIELDS, Message, new_message, slots_of

from dataclasses import replace

from eraft._pure.wire import frames as _twin
from eraft.errors import ChecksumMismatch, FrameTooLarge, ProtocolError
from eraft.types import MessageKind

cdef extern from "Python.h":
    # These take raw pointers, so that Cython adds no reference: only a sole owner may resize bytes.
    PyObject *_new_bytes "PyBytes_FromStringAndSize"(const char *data, Py_ssize_t size) except NULL
    int _PyBytes_Resize(PyObject **data, Py_ssize_t size) except -1
    Py_ssize_t Py_SIZE(PyObject *data)

cdef enum:
    _FRAME_HEADER = 8
    _BATCH_HEADER = 12
    _MESSAGE_HEADER = 74
    _KIND_RAFT = 2

cdef packed struct FrameHeader:
    uint32_t length
    uint32_t checksum

cdef packed struct BatchHeader:
    uint64_t table_version
    uint32_t count

cdef packed struct MessageHeader:
    unsigned char kind
    unsigned char reject
    uint32_t gid
    uint64_t sender
    uint64_t to
    uint64_t term
    uint64_t index
    uint64_t log_term
    uint64_t commit
    uint64_t context
    uint64_t hint
    uint32_t size

eraft_checksum_init()

# The frame kinds and header sizes are declared once, in the twin.
globals().update({name: value for name, value in vars(_twin).items() if type(value) is int})

cdef unsigned char[256] _message_kinds
memset(_message_kinds, 0, 256)
for _kind in MessageKind:
    _message_kinds[<unsigned char>_kind] = 1


cdef Message _checked(object message):
    if not isinstance(message, Message):
        raise TypeError(f"a Message is needed, not {type(message).__name__}")
    for i in range(FIELDS):
        if slots_of(message)[i] == NULL:
            raise AttributeError("a field of the message is not set")
    return <Message>message


cpdef bytes encode_frame(kind, body):
    if not 0 <= kind <= 0xFF:
        raise ValueError(f"frame kind {kind} does not fit its field")
    cdef Py_buffer view
    PyObject_GetBuffer(body, &view, PyBUF_SIMPLE)
    try:
        frame = _new_frame(view.len + 1)
        data = <unsigned char *>PyBytes_AS_STRING(frame) + _FRAME_HEADER
        data[0] = kind
        memcpy(data + 1, view.buf, <size_t>view.len)
        _seal(frame)
        return frame
    finally:
        PyBuffer_Release(&view)


cdef bytes _new_frame(Py_ssize_t length):
    if length > UINT32_MAX:
        raise FrameTooLarge(f"frame of {length} bytes, the limit is {UINT32_MAX}")
    return PyBytes_FromStringAndSize(NULL, _FRAME_HEADER + length)


cdef int _seal(bytes frame, const unsigned char *rest=NULL, Py_ssize_t rest_size=0) except -1:
    """Write a frame's length and checksum. They also cover `rest`, which is sent separately."""
    cdef FrameHeader header
    data = <unsigned char *>PyBytes_AS_STRING(frame)
    cdef Py_ssize_t size = PyBytes_GET_SIZE(frame) - _FRAME_HEADER
    header.length = <uint32_t>(size + rest_size)
    header.checksum = eraft_crc32(0, data + _FRAME_HEADER, <size_t>size)
    if rest_size:
        header.checksum = eraft_crc32(header.checksum, rest, <size_t>rest_size)
    memcpy(data, &header, _FRAME_HEADER)
    return 0


cpdef bytes encode_messages(table_version, messages):
    cdef BatchHeader batch
    # A tuple: nothing can change it while it is read.
    cdef tuple sent = tuple(messages)
    cdef Py_ssize_t count = len(sent)
    cdef Py_ssize_t length = 1 + _BATCH_HEADER + count * _MESSAGE_HEADER
    cdef Py_ssize_t i
    try:
        batch.table_version = PyLong_AsUnsignedLongLong(table_version)
    except (OverflowError, TypeError):
        raise ValueError(f"table version {table_version} does not fit its field") from None
    batch.count = <uint32_t>count
    for i in range(count):
        entries = _checked(sent[i]).entries
        if not PyBytes_CheckExact(entries):
            # Entries that can change must be copied before they are measured.
            return encode_messages(
                table_version, [replace(other, entries=bytes(other.entries)) for other in sent]
            )
        length += PyBytes_GET_SIZE(entries)
    frame = _new_frame(length)
    data = <unsigned char *>PyBytes_AS_STRING(frame) + _FRAME_HEADER
    data[0] = _KIND_RAFT
    memcpy(data + 1, &batch, _BATCH_HEADER)
    data += 1 + _BATCH_HEADER
    for i in range(count):
        data = _put_message(data, sent[i])
    _seal(frame)
    return frame


def encode_head(table_version, message):
    cdef BatchHeader batch
    cdef bytes entries = _checked(message).entries
    try:
        batch.table_version = PyLong_AsUnsignedLongLong(table_version)
    except (OverflowError, TypeError):
        raise ValueError(f"table version {table_version} does not fit its field") from None
    batch.count = 1
    frame = _new_frame(1 + _BATCH_HEADER + _MESSAGE_HEADER)
    data = <unsigned char *>PyBytes_AS_STRING(frame) + _FRAME_HEADER
    data[0] = _KIND_RAFT
    memcpy(data + 1, &batch, _BATCH_HEADER)
    _put_header(data + 1 + _BATCH_HEADER, message, PyBytes_GET_SIZE(entries))
    _seal(frame, <const unsigned char *>PyBytes_AS_STRING(entries), PyBytes_GET_SIZE(entries))
    return frame


cdef unsigned char *_put_message(unsigned char *data, Message message) except NULL:
    entries = message.entries
    cdef Py_ssize_t size = PyBytes_GET_SIZE(entries)
    data = _put_header(data, message, size)
    memcpy(data, PyBytes_AS_STRING(entries), <size_t>size)
    return data + size


cdef unsigned char *_put_header(
    unsigned char *data, Message message, Py_ssize_t size
) except NULL:
    cdef MessageHeader header
    cdef uint64_t kind
    cdef uint64_t reject
    cdef uint64_t gid
    try:
        kind = PyLong_AsUnsignedLongLong(message.kind)
        reject = PyLong_AsUnsignedLongLong(message.reject)
        gid = PyLong_AsUnsignedLongLong(message.gid)
        header.sender = PyLong_AsUnsignedLongLong(message.sender)
        header.to = PyLong_AsUnsignedLongLong(message.to)
        header.term = PyLong_AsUnsignedLongLong(message.term)
        header.index = PyLong_AsUnsignedLongLong(message.index)
        header.log_term = PyLong_AsUnsignedLongLong(message.log_term)
        header.commit = PyLong_AsUnsignedLongLong(message.commit)
        header.context = PyLong_AsUnsignedLongLong(message.context)
        header.hint = PyLong_AsUnsignedLongLong(message.hint)
        if kind > 0xFF or reject > 0xFF or gid > UINT32_MAX:
            raise OverflowError
    except (OverflowError, TypeError):
        raise ValueError(
            f"a number of a message of group {message.gid} from {message.sender} "
            f"to {message.to} does not fit its field"
        ) from None
    header.kind = <unsigned char>kind
    header.reject = <unsigned char>reject
    header.gid = <uint32_t>gid
    header.size = <uint32_t>size
    memcpy(data, &header, _MESSAGE_HEADER)
    return data + _MESSAGE_HEADER


cpdef tuple decode_messages(body):
    cdef Py_buffer view
    PyObject_GetBuffer(body, &view, PyBUF_SIMPLE)
    try:
        return _decode(<const unsigned char *>view.buf, view.len)
    finally:
        PyBuffer_Release(&view)


cdef tuple _decode(const unsigned char *body, Py_ssize_t total):
    cdef BatchHeader batch
    cdef MessageHeader header
    cdef Py_ssize_t offset = _BATCH_HEADER
    cdef Py_ssize_t left
    cdef list messages = []
    if total < _BATCH_HEADER:
        raise ProtocolError(f"RAFT body of {total} bytes, it takes at least {_BATCH_HEADER}")
    memcpy(&batch, body, _BATCH_HEADER)
    if batch.count > <uint64_t>((total - offset) // _MESSAGE_HEADER):
        raise ProtocolError(f"RAFT body of {total} bytes announces {batch.count} messages")
    for _ in range(batch.count):
        left = total - offset - _MESSAGE_HEADER
        if left < 0:
            raise ProtocolError(
                f"message at offset {offset}: {total - offset} bytes of its header"
            )
        memcpy(&header, body + offset, _MESSAGE_HEADER)
        if not _message_kinds[header.kind]:
            raise ProtocolError(f"message at offset {offset}: unknown kind {header.kind}")
        if header.reject > 1:
            raise ProtocolError(f"message at offset {offset}: reject is {header.reject}")
        if header.size > left:
            raise ProtocolError(
                f"message at offset {offset}: {header.size} bytes of entries, {left} are left"
            )
        offset += _MESSAGE_HEADER
        messages.append(_new_message(&header, body + offset))
        offset += header.size
    if offset != total:
        raise ProtocolError(f"RAFT body: {total - offset} bytes after the last message")
    return batch.table_version, messages


cdef object _new_message(const MessageHeader *header, const unsigned char *entries):
    return new_message(
        header.kind, header.gid, header.sender, header.to, header.term, header.index,
        header.log_term, header.commit, header.context, header.hint, header.reject == 1,
        PyBytes_FromStringAndSize(<const char *>entries, header.size),
    )


cdef class FrameReader:
    def __cinit__(self, limit_bytes):
        cdef int overflow = 0
        self.limit_bytes = PyLong_AsLongLongAndOverflow(limit_bytes, &overflow)
        if overflow:
            self.limit_bytes = INT64_MAX if overflow > 0 else INT64_MIN

    def __dealloc__(self):
        Py_XDECREF(self._body)

    def __sizeof__(self):
        return object.__sizeof__(self) + (0 if self._body == NULL else Py_SIZE(self._body))

    cpdef list feed(self, data):
        if self._broken is not None:
            raise self._broken
        cdef Py_buffer view
        PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
        try:
            return self._feed(<const unsigned char *>view.buf, view.len)
        except (ProtocolError, MemoryError) as error:
            self._broken = error
            Py_CLEAR(self._body)
            raise
        finally:
            PyBuffer_Release(&view)

    cdef list _feed(self, const unsigned char *data, Py_ssize_t size):
        cdef list frames = []
        cdef const unsigned char *end = data + size
        cdef FrameHeader header
        cdef Py_ssize_t part
        while True:
            # `_head` collects the header and the byte of the kind, which may arrive in parts.
            part = min(end - data, _HEAD - self._head_size)
            memcpy(self._head + self._head_size, data, <size_t>part)
            self._head_size += part
            data += part
            if self._head_size < _FRAME_HEADER:
                return frames
            memcpy(&header, self._head, _FRAME_HEADER)
            if header.length > self.limit_bytes:
                raise FrameTooLarge(
                    f"frame of {header.length} bytes, the limit is {self.limit_bytes}"
                )
            if header.length == 0:
                raise ProtocolError("frame of 0 bytes")
            if self._head_size < _HEAD:
                return frames
            # The length and the checksum cover the byte of the kind as well as the body.
            size = header.length - 1
            part = min(end - data, size - self._body_size)
            self._add_to_body(data, part, size)
            data += part
            if self._body_size < size:
                return frames
            if self._checksum != header.checksum:
                raise ChecksumMismatch(
                    f"frame of {header.length} bytes: checksum {self._checksum:#010x} "
                    f"instead of {header.checksum:#010x}"
                )
            frames.append((self._head[_FRAME_HEADER], <object>self._body))
            Py_CLEAR(self._body)
            self._head_size = self._body_size = 0

    cdef int _add_to_body(
        self, const unsigned char *data, Py_ssize_t size, Py_ssize_t full_size
    ) except -1:
        """Append bytes to the body of the arriving frame.

        The body takes at most twice the bytes that have arrived, whatever size was announced.
        """
        cdef Py_ssize_t needed = self._body_size + size
        cdef Py_ssize_t capacity = min(2 * needed, full_size)
        if self._body == NULL:
            self._body = _new_bytes(NULL, capacity)
            self._checksum = eraft_crc32(0, self._head + _FRAME_HEADER, 1)
        elif needed > Py_SIZE(self._body):
            _PyBytes_Resize(&self._body, capacity)
        memcpy(PyBytes_AS_STRING(<object>self._body) + self._body_size, data, <size_t>size)
        self._checksum = eraft_crc32(self._checksum, data, <size_t>size)
        self._body_size = needed
        return 0

"""The search for Celery's messages in the replies of pops, and for its notes in writes.

Each replica runs it for each blocking pop of a list. The tag is near the end of a message, so the
search goes backwards from colon to colon.

The twin `eraft._pure.kv.celery_messages` documents the interface.
"""

from libc.string cimport memchr, memcmp

from eraft._core.kv.row_codec cimport Bulk, bulk_of

cdef extern from "<string.h>" nogil:
    void *memrchr(const void *data, int byte, size_t size)
    void *memmem(const void *data, size_t size, const void *part, size_t part_size)

cdef enum:
    PROPERTIES_BYTES = 4096
    TAG_BYTES = 128

NOTE_START = b'[{"body":'

cdef Bulk _note_start = bulk_of(NOTE_START)
cdef Bulk _message_start = bulk_of(b'{"body":')
cdef Bulk _tag_name = bulk_of(b'"delivery_tag":')
cdef Bulk _task_name = bulk_of(b'"task":')
# The keys for remote control and for events have these endings. Their messages get no notes.
cdef Bulk _control = bulk_of(b"celery.pidbox")
cdef Bulk _events = bulk_of(b"celeryev")


cdef inline bint _starts_with(const Bulk *text, const Bulk *start) noexcept:
    return text.size >= start.size and not memcmp(text.data, start.data, <size_t>start.size)


cdef inline bint _ends_with(const Bulk *text, const Bulk *end) noexcept:
    return text.size >= end.size and not memcmp(
        text.data + text.size - end.size, end.data, <size_t>end.size
    )


cdef const unsigned char *_behind_tag_name(const Bulk *message) noexcept:
    """Return the position behind the last `"delivery_tag":`, or NULL if there is none."""
    cdef Py_ssize_t size = min(message.size, <Py_ssize_t>PROPERTIES_BYTES)
    cdef Bulk rest = Bulk(message.data + message.size - size, size)
    cdef const unsigned char *colon
    while True:
        colon = <const unsigned char *>memrchr(rest.data, c':', <size_t>rest.size)
        if colon == NULL:
            return NULL
        rest.size = colon + 1 - rest.data
        if _ends_with(&rest, &_tag_name):
            return colon + 1
        rest.size -= 1


cpdef bytes delivery_tag(reply):
    cdef Bulk key, message
    cdef const unsigned char *pos
    cdef const unsigned char *end
    if type(reply) is not list or len(<list>reply) != 2:
        return b""
    if type((<list>reply)[0]) is not bytes or type((<list>reply)[1]) is not bytes:
        return b""
    message = bulk_of((<list>reply)[1])
    if not _starts_with(&message, &_message_start):
        return b""
    key = bulk_of((<list>reply)[0])
    pos = _behind_tag_name(&message)
    if pos == NULL or _ends_with(&key, &_control) or _ends_with(&key, &_events):
        return b""
    end = message.data + message.size
    if pos < end and pos[0] == c' ':
        pos += 1
    if pos == end or pos[0] != c'"':
        return b""
    pos += 1
    end = <const unsigned char *>memchr(pos, c'"', <size_t>min(end - pos, TAG_BYTES + 1))
    return b"" if end == NULL else pos[:end - pos]


cpdef bint is_task(bytes message) except -1:
    cdef Bulk text = bulk_of(message)
    return memmem(text.data, <size_t>text.size, _task_name.data, <size_t>_task_name.size) != NULL


cdef bint is_note(const Bulk *value) noexcept:
    """Return whether the value of a field begins as a note does."""
    return _starts_with(value, &_note_start)

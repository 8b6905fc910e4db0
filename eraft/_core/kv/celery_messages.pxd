"""The search for Celery's messages, for the compiled handlers and for fronts."""

from eraft._core.kv.row_codec cimport Bulk


cpdef bytes delivery_tag(reply)
cpdef bint is_task(bytes message) except -1
cdef bint is_note(const Bulk *value) noexcept

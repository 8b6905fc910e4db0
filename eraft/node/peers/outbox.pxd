cdef class Outbox:
    cdef dict __dict__  # the simulator wraps methods of instances
    cdef public dict messages, bulk_messages, frames, bulk_frames

    cpdef send_frame(self, node_id, frame)
    cpdef bint is_empty(self) except -1

cdef class Clock:
    cdef public double slept_s

"""The stored form of scores: unsigned integers that sort as the doubles do, with -0 as 0."""

from libc.stdint cimport uint64_t
from libc.string cimport memcpy


cdef inline uint64_t stored_score(double score) noexcept:
    cdef uint64_t bits = 0, sign = 1ULL << 63
    if score != 0:
        memcpy(&bits, &score, sizeof(bits))
    return ~bits if bits & sign else bits | sign


cdef inline double score_of(uint64_t stored) noexcept:
    cdef uint64_t sign = 1ULL << 63
    cdef uint64_t bits = stored ^ sign if stored & sign else ~stored
    cdef double score = 0
    memcpy(&score, &bits, sizeof(bits))
    return score

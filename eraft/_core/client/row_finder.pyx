"""The rows of fast-path reads: from the overlay, the row cache, or the store if that is cheap.

`connection_input` and `relayed` answer reads without pausing. So they use this finder, which gives
up on rows that may be large or slow to fetch. Such reads take the slow path.
"""

from cpython.bytes cimport PyBytes_GET_SIZE
from cpython.dict cimport PyDict_GetItemWithError
from cpython.ref cimport PyObject

from eraft._core.kv.key_index cimport KeyIndex
from eraft._core.kv.row_cache cimport RowCache, cached_row

from eraft import limits

cdef object _unknown = object()


cdef class RowFinder:
    cdef int open(self, rows) except -1:
        """Attach the finder to a replica's rows. It may be used until those change."""
        self.rows = rows
        # These are the overlay and the row cache.
        self.unwritten, self.cached = rows.in_memory
        self.large_bytes = limits.LARGE_READ_BYTES
        self.command_bytes = limits.COMMAND_WORK_BYTES
        return 0

    cdef list find(self, list keys):
        """Return the rows of the keys, None if they are large or may be."""
        cdef Py_ssize_t work_bytes = len(keys) * self.command_bytes
        cdef PyObject *found
        cdef list rows = []
        if work_bytes > self.large_bytes:
            return None
        if len(keys) > 1 and type(self.cached) is RowCache:
            (<RowCache>self.cached).prefetch(keys)
        for key in keys:
            found = PyDict_GetItemWithError(self.unwritten, key)
            row = cached_row(self.cached, key, _unknown) if found == NULL else <object>found
            if row is _unknown:
                row = self.fetch(key)
                if row is _unknown:
                    return None
            if row is not None:
                work_bytes += PyBytes_GET_SIZE(row)
                if work_bytes > self.large_bytes:
                    return None
            rows.append(row)
        self.work_bytes = work_bytes
        return rows

    cdef object fetch(self, bytes key):
        """Return a row that is not in memory, `_unknown` if it may be large or slow to read."""
        if (<KeyIndex?>self.rows.key_index).lacks(key):
            return None
        if self.rows.store.read_times.slow:
            return _unknown
        # The keys of the large rows are None until the replica knows them.
        large = self.rows.large_rows
        return _unknown if large is None or key in large else self.rows.get(key)

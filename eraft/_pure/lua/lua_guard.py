"""The guard that stops a Lua script that takes too many instructions or too long.

Lua calls a hook every few instructions. Once a limit is passed, the hook raises an error at every
further instruction. So a script can catch the error, but not go on.
"""

from collections.abc import Callable
from time import thread_time
from typing import Any, Final

__all__ = ["Guard"]


_SOURCE: Final = b"""
local thread_time = ...
local sethook, clock, error = debug.sethook, os.clock, error
local rawget, rawset, unpack, insert, remove = rawget, rawset, unpack, table.insert, table.remove
local STEP = 100 -- instructions between two looks at the limits

local reason, left, end_s, renew
local due_s -- by the CPU time of the process, which is faster to read, and never slower to advance

local function refuse()
  error(reason, 0)
end

local function stop(why)
  reason = why
  sethook(refuse, "", 1)
  refuse()
end

local function look()
  left = left - STEP
  if left <= 0 then
    stop("too many instructions")
  elseif clock() > due_s then
    local left_s = end_s - thread_time()
    if left_s <= 0 and renew then
      left_s = renew()
      end_s = thread_time() + left_s
    end
    if left_s <= 0 then
      stop("it takes too long")
    end
    due_s = clock() + left_s
  end
end

local function begin(instructions, seconds, began_s, on_time_over)
  reason = nil
  left, due_s, end_s, renew = instructions, clock() + seconds, began_s + seconds, on_time_over
  sethook(look, "", STEP)
end

local function follow(thread)
  if reason then
    stop(reason)
  end
  sethook(thread, look, "", STEP)
end

-- Tells whether a range has neither nil nor false, with about one instruction for each item.
local function is_dense(t, first, last)
  while last - first >= 23 do
    local a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q, r, s, u, v, w, x, y =
      unpack(t, first, first + 23)
    if not (a and b and c and d and e and f and g and h and i and j and k and l
      and m and n and o and p and q and r and s and u and v and w and x and y) then
      return false
    end
    first = first + 24
  end
  for n = first, last do
    if not rawget(t, n) then
      return false
    end
  end
  return true
end

-- Without holes, Lua's own loops rehash at most once, and take about as long as the check.
local function shift(t, first, last, step)
  if step == 1 and is_dense(t, first, last) then
    remove(t, first)
  elseif step == -1 and is_dense(t, last, first - 1) then
    insert(t, last - 1, nil)
  else
    for n = first, last, step do
      rawset(t, n, rawget(t, n + step))
    end
  end
end

return begin, stop, shift, follow, sethook
"""


class Guard:
    """The limits of the scripts in one runtime of lupa."""

    __slots__ = ("_began_s", "_begin", "_sethook", "follow", "shift", "stop")

    def __init__(self, lua: Any) -> None:
        """Begin with a new runtime, which has all functions of Lua."""
        self._begin, self.stop, self.shift, self.follow, self._sethook = lua.execute(
            _SOURCE, thread_time, name=b"=[sandbox]"
        )
        """`stop(reason)` is a function of Lua that ends the running script.

        `shift(t, first, last, step)` gives each index from `first` to `last` the value of the next
        index in that direction, within the limits. It moves the end of a list: either `step` is 1
        and `last` is `#t - 1`, or `step` is -1 and `first` is `#t + 1`. The range is not empty.
        The caller sets the vacated index.

        `follow(coroutine)` has to be called when one is made, and each time that it has run. A hook
        belongs to one coroutine: this gives it one, and stops the caller if it was stopped.
        """
        self._began_s = 0.0

    def begin(
        self, instructions: float, seconds: float, renew: Callable[[], float] | None = None
    ) -> None:
        """Set the limits of the next script. The seconds are CPU time of this thread.

        When the time is used up, `renew` is called. It returns further seconds, or 0 to stop the
        script, and must not raise. While it blocks, other threads may use other runtimes.
        """
        self._began_s = thread_time()
        self._sethook()  # otherwise the last limits would count for the first steps of `_begin`
        self._begin(instructions, seconds, self._began_s, renew)

    def used_s(self) -> float:
        """Return the CPU time since `begin`. It may be off by a millisecond."""
        return thread_time() - self._began_s

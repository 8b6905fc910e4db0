/* The hook that stops a Lua script at its limits, and the measurement of its CPU time.
 *
 * lua_guard.pyx calls `eraft_lua_begin` before each script, and Lua then calls `look` every few
 * instructions. The hook is in C because it raises Lua errors, by longjmp. Its state is
 * thread-local, since a long script runs in a fiber. `eraft._pure.lua.lua_guard` documents stop,
 * follow and shift.
 */
#ifndef ERAFT_LUAGUARD_H
#define ERAFT_LUAGUARD_H

#include <stdint.h>
#include <stdio.h>
#include <time.h>

#include "lua_api.h"

/* The instructions between two checks of the limits. A single instruction can copy megabytes. So
 * after a step that took more than SLOW_NS, the next check comes after one instruction. */
#define STEP 32
#define SLOW_NS 200000

#define SHIFT_ITEMS 128 /* the items that shift() moves between two checks */

/* Reading a thread's CPU time is a system call, and costs as much as a short script. So
 * `cpu_time_ns` reads it at most once in ASK_NS, and extrapolates by the wall clock in between. */
#define ASK_NS 1000000

static __thread int64_t asked_ns; /* the wall clock at the last reading */
static __thread int64_t ahead_ns; /* the CPU time minus the wall clock, at that reading */

/* Calls a callable of Python when the time is over. Returns the seconds that follow, 0 for none. */
typedef double (*Renew)(void *callable);

/* The script that this thread runs. */
static __thread struct {
    int64_t instructions; /* how many it may still execute */
    int64_t began_ns;  /* the thread's CPU time at its start */
    int64_t end_ns;    /* its limit, in CPU time so that a busy machine does not count */
    int64_t due_ns;    /* the earliest wall time at which it can reach that limit */
    int64_t looked_ns; /* the wall time of the last check */
    Renew renew;       /* NULL if its time cannot be extended */
    void *callable;
    int step;
    int is_stopped;
    char reason[128];
} guarded;

static inline int64_t clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * (int64_t)1000000000 + now.tv_nsec;
}

static int64_t cpu_time_ns(int64_t now)
{
    if (now - asked_ns > ASK_NS) {
        asked_ns = now;
        ahead_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID) - now;
    }
    return now + ahead_ns;
}

static void refuse(lua_State *lua, void *activation)
{
    (void)activation;
    lua_pushstring_(lua, guarded.reason);
    lua_error_(lua);
}

/* Raise an error at each further instruction. */
static void end_script(lua_State *lua, const char *reason)
{
    snprintf(guarded.reason, sizeof guarded.reason, "%s", reason);
    guarded.is_stopped = 1;
    lua_sethook_(lua, refuse, LUA_MASKCOUNT, 1);
}

static void stop_for(lua_State *lua, const char *reason)
{
    end_script(lua, reason);
    refuse(lua, NULL);
}

/* A hook belongs to one coroutine. So stop this one too, if another one was stopped. */
static void stop_if_stopped(lua_State *lua)
{
    if (guarded.is_stopped) {
        lua_sethook_(lua, refuse, LUA_MASKCOUNT, 1);
        refuse(lua, NULL);
    }
}

static void look(lua_State *lua, void *activation)
{
    int64_t now = clock_ns(CLOCK_MONOTONIC);
    int step = now - guarded.looked_ns > SLOW_NS ? 1 : STEP;
    (void)activation;
    stop_if_stopped(lua);
    guarded.instructions -= guarded.step;
    guarded.looked_ns = now;
    if (guarded.instructions <= 0)
        stop_for(lua, "too many instructions");
    if (now > guarded.due_ns) {
        int64_t left_ns = guarded.end_ns - clock_ns(CLOCK_THREAD_CPUTIME_ID);
        if (left_ns <= 0 && guarded.renew != NULL) {
            left_ns = (int64_t)(guarded.renew(guarded.callable) * 1e9);
            guarded.end_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID) + left_ns;
            guarded.looked_ns = now = clock_ns(CLOCK_MONOTONIC);
        }
        if (left_ns <= 0)
            stop_for(lua, "it takes too long");
        guarded.due_ns = now + left_ns;
    }
    if (step != guarded.step) {
        guarded.step = step;
        lua_sethook_(lua, look, LUA_MASKCOUNT, step);
    }
}

static void eraft_lua_begin(
    lua_State *lua, int64_t instructions, double seconds, Renew renew, void *callable)
{
    int64_t limit_ns = (int64_t)(seconds * 1e9);
    int64_t now = clock_ns(CLOCK_MONOTONIC);
    guarded.instructions = instructions;
    guarded.renew = renew;
    guarded.callable = callable;
    guarded.began_ns = cpu_time_ns(now);
    guarded.end_ns = guarded.began_ns + limit_ns;
    guarded.looked_ns = now;
    guarded.due_ns = now + limit_ns;
    guarded.step = STEP;
    guarded.is_stopped = 0;
    lua_sethook_(lua, look, LUA_MASKCOUNT, STEP);
}

/* Return the CPU time of the script, at least 1 us: an extrapolated start may have been too
 * late. */
static double eraft_lua_used_s(void)
{
    int64_t used_ns = cpu_time_ns(clock_ns(CLOCK_MONOTONIC)) - guarded.began_ns;
    return (used_ns > 1000 ? used_ns : 1000) / 1e9;
}

/* stop(reason) */
__attribute__((visibility("default"))) int eraft_lua_stop(lua_State *lua)
{
    stop_for(lua, luaL_checklstring_(lua, 1, NULL));
    return 0;
}

/* follow(coroutine). A new one has the hook of its creator. */
__attribute__((visibility("default"))) int eraft_lua_follow(lua_State *lua)
{
    stop_if_stopped(lua);
    return 0;
}

/* shift(t, first, last, step). A write into a hole can rehash the table, so the limits are checked
 * at each hole. */
__attribute__((visibility("default"))) int eraft_lua_shift(lua_State *lua)
{
    int64_t at = (int64_t)lua_tonumber_(lua, 2), step = (int64_t)lua_tonumber_(lua, 4);
    for (int64_t left = ((int64_t)lua_tonumber_(lua, 3) - at) * step + 1; left > 0; left--, at += step) {
        lua_rawgeti_(lua, 1, (int)(at + step));
        if (left % SHIFT_ITEMS == 0 || lua_type_(lua, -1) == LUA_TNIL)
            look(lua, NULL);
        lua_rawseti_(lua, 1, (int)at);
    }
    return 0;
}

static __thread lua_State *watched; /* the newest runtime */

/* watch(): puts the calling runtime into `watched`, since lupa does not expose its lua_State. */
__attribute__((visibility("default"))) int eraft_lua_watch(lua_State *lua)
{
    watched = lua;
    return 0;
}

#endif

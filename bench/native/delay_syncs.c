/* A library that bench/delayed.py preloads into all servers, so that their disk seems slower.
 *
 * Each fsync and fdatasync does its work, and returns no sooner than DELAY_SYNCS_NS after its call.
 * The syncs of different threads do not wait for each other, as if each had a disk of its own. */

#define _GNU_SOURCE
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { NS_PER_S = 1000000000 };

static int64_t sync_ns;

__attribute__((constructor)) static void start(void) {
    sync_ns = atoll(getenv("DELAY_SYNCS_NS"));
}

/* By default a timer may ring 50 us late. The server's own timers keep their slack. */
static void sleep_until(struct timespec end) {
    int slack_ns = prctl(PR_GET_TIMERSLACK);
    prctl(PR_SET_TIMERSLACK, 1);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) continue;
    prctl(PR_SET_TIMERSLACK, slack_ns);
}

static int sync_slowly(long call, int file) {
    struct timespec begin;
    clock_gettime(CLOCK_MONOTONIC, &begin);
    if (syscall(call, file)) return -1;
    int64_t end_ns = begin.tv_nsec + sync_ns;
    sleep_until((struct timespec){begin.tv_sec + end_ns / NS_PER_S, end_ns % NS_PER_S});
    return 0;
}

int fsync(int file) {
    return sync_slowly(SYS_fsync, file);
}

int fdatasync(int file) {
    return sync_slowly(SYS_fdatasync, file);
}

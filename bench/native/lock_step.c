// A library that bench/counts preloads into servers, so that each run takes the same course.
//
// The event loop makes a pass only when the driver allows one. The log's thread works only between
// two passes. All clocks show the driver's time, and random bytes come from a seed.
// bench/counts/lock_step.py is the other side.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#define NS_PER_S 1000000000LL
#define NS_PER_MS 1000000LL
// The kernel compares deadlines with its own clocks. Ours are ahead of those, so that no thread's
// timed wait ends, and none takes the GIL from the event loop by force.
#define UPTIME_S 100000000LL

enum Action { PASS, START_COUNT, END_COUNT };

static struct {
    int64_t action, now_ns;
} order;
static int driver;
static int64_t epoch_s;
static unsigned seed;

// The semaphore that counts the records for the log's thread.
static sem_t *_Atomic records;
static sem_t may_write, has_written;

__attribute__((constructor)) static void start(void)
{
    driver = atoi(getenv("LOCK_STEP_SOCKET"));
    epoch_s = atoll(getenv("LOCK_STEP_EPOCH_S"));
    seed = atoi(getenv("LOCK_STEP_SEED"));
    sem_init(&may_write, 0, 0);
    sem_init(&has_written, 0, 0);
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
    int is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    time->tv_sec = (is_wall ? epoch_s : UPTIME_S) + order.now_ns / NS_PER_S;
    time->tv_nsec = order.now_ns % NS_PER_S;
    return 0;
}

ssize_t getrandom(void *buffer, size_t size, unsigned flags)
{
    (void)flags;
    for (size_t i = 0; i < size; i++)
        ((unsigned char *)buffer)[i] = rand_r(&seed) >> 8;
    return size;
}

// A sync would only make a run longer: it takes none of the driver's time.
int fdatasync(int fd)
{
    (void)fd;
    return 0;
}

static void acquire(sem_t *semaphore)
{
    static int (*_Atomic libc_sem_wait)(sem_t *);
    if (!libc_sem_wait)
        libc_sem_wait = dlsym(RTLD_NEXT, "sem_wait");
    while (libc_sem_wait(semaphore) != 0) {
    }
}

static int is_in_log_writer(void *code)
{
    Dl_info found;
    return dladdr(code, &found) && strstr(found.dli_fname, "/wal_writer.");
}

int sem_wait(sem_t *semaphore)
{
    if (semaphore == records)
        sem_post(&has_written);
    else if (!records && is_in_log_writer(__builtin_return_address(0)))
        records = semaphore;
    if (semaphore == records)
        acquire(&may_write);
    acquire(semaphore);
    return 0;
}

static void write_records(void)
{
    int waiting;
    while (records && sem_getvalue(records, &waiting) == 0 && waiting > 0) {
        sem_post(&may_write);
        acquire(&has_written);
    }
}

// Tell the driver until when there is nothing to do. A server ends with its driver.
static void await_order(int64_t idle_until_ns)
{
    if (write(driver, &idle_until_ns, sizeof idle_until_ns) < 0 ||
        TEMP_FAILURE_RETRY(read(driver, &order, sizeof order)) != sizeof order)
        _exit(1);
}

static int take_events(int epoll, struct epoll_event *events, int max_events, int timeout_ms)
{
    return syscall(SYS_epoll_pwait, epoll, events, max_events, timeout_ms, NULL, 0);
}

static int await_pass(int epoll, struct epoll_event *events, int max_events, int timeout_ms)
{
    int64_t deadline_ns = timeout_ms < 0 ? INT64_MAX : order.now_ns + timeout_ms * NS_PER_MS;
    for (await_order(order.now_ns);; await_order(deadline_ns)) {
        if (order.action == START_COUNT) {
            CALLGRIND_START_INSTRUMENTATION;
            CALLGRIND_ZERO_STATS;
        } else if (order.action == END_COUNT) {
            CALLGRIND_DUMP_STATS;
        } else {
            write_records();
            int count = take_events(epoll, events, max_events, 0);
            if (count != 0 || order.now_ns >= deadline_ns)
                return count;
        }
    }
}

// uvloop waits here.
int epoll_pwait(
    int epoll, struct epoll_event *events, int max_events, int timeout_ms, const sigset_t *mask)
{
    (void)mask;
    if (gettid() != getpid())
        return take_events(epoll, events, max_events, timeout_ms);
    CALLGRIND_TOGGLE_COLLECT;
    int count = await_pass(epoll, events, max_events, timeout_ms);
    CALLGRIND_TOGGLE_COLLECT;
    return count;
}

// Redis waits here. eraft only asks, within a pass, which clients have sent something.
int epoll_wait(int epoll, struct epoll_event *events, int max_events, int timeout_ms)
{
    if (timeout_ms == 0)
        return take_events(epoll, events, max_events, 0);
    return epoll_pwait(epoll, events, max_events, timeout_ms, NULL);
}

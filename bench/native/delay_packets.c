/* The wire of a simulated network: gives each packet of a TUN device back to it after a delay.
 *
 *   delay_packets DEVICE NANOSECONDS
 *
 * bench/delayed.py routes all packets of its network namespace to that device. Many kernels lack
 * netem, which would do this without a process. The program prints a line once the device exists. */

#include "basics.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>

enum {
    NS_PER_S = 1000000000,
    PACKET_BYTES = 9000, /* the MTU that bench/delayed.py sets */
    PACKETS = 4096,      /* on the wire; further ones wait in the device's queue */
};

typedef struct {
    int64_t due_ns;
    size_t size;
    char data[PACKET_BYTES];
} Packet;

/* A ring. All packets have the same delay, so the oldest one is always due first. */
static Packet wire[PACKETS];
static size_t oldest, count;

static int64_t now_ns(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (int64_t)time.tv_sec * NS_PER_S + time.tv_nsec;
}

static int create_device(const char *name) {
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
    snprintf(request.ifr_name, sizeof request.ifr_name, "%s", name);
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request)) die("/dev/net/tun");
    return device;
}

static void take_packets(int device, int64_t delay_ns) {
    for (; count < PACKETS; count++) {
        Packet *packet = &wire[(oldest + count) % PACKETS];
        ssize_t size = read(device, packet->data, sizeof packet->data);
        if (size < 0 && errno == EAGAIN) return;
        if (size < 0) die("read");
        packet->size = (size_t)size;
        packet->due_ns = now_ns() + delay_ns;
    }
}

/* Packets that become due meanwhile have to wait, so that new ones are taken in time. */
static void deliver_due_packets(int device) {
    for (int64_t at_ns = now_ns(); count && wire[oldest].due_ns <= at_ns; count--) {
        if (write(device, wire[oldest].data, wire[oldest].size) < 0) die("write");
        oldest = (oldest + 1) % PACKETS;
    }
    /* An empty ring starts at its beginning again, which is still in the CPU's caches. */
    if (!count) oldest = 0;
}

static void wait_for_work(int device) {
    struct pollfd input = {.fd = device, .events = count < PACKETS ? POLLIN : 0};
    int64_t left_ns = count ? wire[oldest].due_ns - now_ns() : NS_PER_S;
    if (left_ns <= 0) return;
    struct timespec timeout = {left_ns / NS_PER_S, left_ns % NS_PER_S};
    ppoll(&input, 1, &timeout, NULL);
}

int main(int argument_count, char **arguments) {
    if (argument_count != 3) fail("see the head of delay_packets.c for the arguments");
    int device = create_device(arguments[1]);
    int64_t delay_ns = atoll(arguments[2]);
    /* After a Ctrl-C the benchmark still needs the network to stop its servers. */
    signal(SIGINT, SIG_IGN);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    /* By default a timer may ring 50 us late, which is a third of a usual delay. */
    prctl(PR_SET_TIMERSLACK, 1);
    puts("ready");
    fflush(stdout);
    for (;;) {
        take_packets(device, delay_ns);
        deliver_due_packets(device);
        wait_for_work(device);
    }
}

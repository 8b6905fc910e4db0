/* What the programs in this folder are made of: buffers, connections, Redis's protocol. */

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

enum {
    PART_BYTES = 1 << 18,
    INPUT_BYTES = 1 << 20, /* the most that a client may send before it gets its replies */
    ARGUMENTS = 3,
    CHAINS = 1 << 16,
};

static inline _Noreturn void die(const char *what) {
    perror(what);
    exit(1);
}

static inline _Noreturn void fail(const char *why) {
    fprintf(stderr, "%s\n", why);
    exit(1);
}

/* Bytes that grow, and bytes of others. */

typedef struct {
    char *data;
    size_t size, room;
} Buffer;

static inline void append(Buffer *to, const void *data, size_t size) {
    if (to->size + size > to->room) {
        to->room = 2 * (to->size + size);
        if (!(to->data = realloc(to->data, to->room))) die("memory");
    }
    if (size) memcpy(to->data + to->size, data, size);
    to->size += size;
}

static inline void drop(Buffer *from, size_t size) {
    from->size -= size;
    if (size && from->size) memmove(from->data, from->data + size, from->size);
}

typedef struct {
    const char *data;
    size_t size;
} Text;

static inline Text content(const Buffer *of) {
    return (Text){of->data, of->size};
}

static inline Text after(Text text, size_t size) {
    return (Text){text.data + size, text.size - size};
}

/* The values, in a hash table with chains. */

typedef struct Row {
    struct Row *next;
    Buffer key, value;
} Row;

static Row *table[CHAINS];

static inline Row **find(Text key) {
    uint64_t hash = 14695981039346656037u; /* FNV-1a */
    for (size_t i = 0; i < key.size; i++) hash = (hash ^ (uint8_t)key.data[i]) * 1099511628211u;
    Row **row = &table[(hash >> 20) % CHAINS];
    while (*row && ((*row)->key.size != key.size || memcmp((*row)->key.data, key.data, key.size)))
        row = &(*row)->next;
    return row;
}

static inline void put(Text key, Text value) {
    Row **row = find(key);
    if (!*row) {
        if (!(*row = calloc(1, sizeof(Row)))) die("memory");
        append(&(*row)->key, key.data, key.size);
    }
    (*row)->value.size = 0;
    append(&(*row)->value, value.data, value.size);
}

/* Redis's protocol: *3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$5\r\nvalue\r\n */

typedef struct {
    int count;
    Text arguments[ARGUMENTS]; /* the first ones */
} Command;

enum { INCOMPLETE = 0, WRONG = -1 };

/* Read "<mark><number>\r\n" and return its size, INCOMPLETE or WRONG. */
static inline long read_number(Text from, char mark, long *number) {
    *number = 0;
    for (size_t i = 0; i < from.size; i++) {
        char byte = from.data[i];
        if (i == 0 ? byte != mark : (byte < '0' || byte > '9') && byte != '\r') return WRONG;
        if (byte == '\r') return i + 1 < from.size ? (long)i + 2 : INCOMPLETE;
        if (i > 0 && (*number = 10 * *number + byte - '0') > INPUT_BYTES) return WRONG;
    }
    return INCOMPLETE;
}

/* Read a command and return its size, INCOMPLETE or WRONG. */
static inline long read_command(Text from, Command *command) {
    long count, size, used = read_number(from, '*', &count);
    if (used <= 0) return used;
    command->count = (int)count;
    for (int i = 0; i < count; i++) {
        Text rest = after(from, (size_t)used);
        long head = read_number(rest, '$', &size);
        if (head <= 0) return head;
        if (rest.size < (size_t)(head + size + 2)) return INCOMPLETE;
        if (i < ARGUMENTS) command->arguments[i] = (Text){rest.data + head, (size_t)size};
        used += head + size + 2;
    }
    return used;
}

static inline int is(const Command *command, const char *name, int count) {
    Text word = command->arguments[0];
    return command->count == count && word.size == strlen(name)
        && !strncasecmp(word.data, name, word.size);
}

/* Connections. */

static inline struct sockaddr_in address(const char *port) {
    return (struct sockaddr_in){
        .sin_family = AF_INET,
        .sin_port = htons((uint16_t)atoi(port)),
        .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
    };
}

static inline int listen_on(const char *port) {
    int socket_ = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    struct sockaddr_in here = address(port);
    setsockopt(socket_, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(socket_, (struct sockaddr *)&here, sizeof here) || listen(socket_, 1024)) die("port");
    return socket_;
}

static inline int connect_to(const char *port) {
    struct sockaddr_in there = address(port);
    int on = 1;
    for (int tries = 0; tries < 500; tries++, usleep(20000)) { /* it may still be starting */
        int socket_ = socket(AF_INET, SOCK_STREAM, 0);
        setsockopt(socket_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        if (!connect(socket_, (struct sockaddr *)&there, sizeof there)) return socket_;
        close(socket_);
    }
    die("connect");
}

/* Return 0 if the other side is gone, or does not read for a second. */
static inline int send_all(int socket_, const void *data, size_t size) {
    for (ssize_t sent; size; data = (const char *)data + sent, size -= (size_t)sent)
        if ((sent = send(socket_, data, size, MSG_NOSIGNAL)) <= 0) return 0;
    return 1;
}

static inline int receive(int socket_, Buffer *to) {
    static char part[PART_BYTES];
    ssize_t size = recv(socket_, part, sizeof part, 0);
    if (size > 0) append(to, part, (size_t)size);
    return size > 0;
}

/* A load generator for mixes of requests, for servers on this machine that speak Redis's protocol.
 *
 *   mix --route 0-16383:6379 --keys 1000000 --seconds 2 '1 SET KEY VALUE' '10 GET KEY'
 *
 * A request is one command, or several with | between them, on one key. Its first word says when
 * it is sent: a number is its weight in a random choice; "then" puts it after the request before
 * it; "same" does so too, with the key of that request.
 *
 * KEY and VALUE are replaced, RANDOM by a random number, and ID by the second string in the last
 * reply, which is the entry's id if that was to XREADGROUP. PAYLOAD is a value of any size from 512
 * bytes to that of VALUE, where each doubling is as frequent. A request has one ID or PAYLOAD.
 *
 * With --job all requests together are one operation, on one server. Those of weight 1 are sent at
 * once, each on a connection of its own. Any other waits for the reply to the one before it.
 *
 * A client sends a batch of requests, each to the server of its key, and the next batch when it has
 * all replies. Latencies are those of batches. The result is one line of JSON. An error reply or a
 * missing key ends the program with status 1. With -DTLS, link it with OpenSSL.
 *
 * With --etcd a request that has a VALUE is a Put, any other a Range, and a batch a transaction. */

#include "basics.h"
#include "etcd.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <math.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/timerfd.h>
#include <time.h>
#ifdef TLS
#include <openssl/ssl.h>
#endif

enum {
    SLOTS = 16384,
    SERVERS = 16,
    REQUESTS = 128,
    FIELDS = 16, /* words in a command, and gaps of one kind in a request */
    DIGITS = 9,
    LETTERS = 1 << 22, /* values are cut from so many random letters, so that they differ */
    LEAST_PAYLOAD_BYTES = 512,
    EVENTS = 256,
    SILENCE_S = 60,
};

static struct {
    long clients, pipeline, keys, value_bytes;
    double seconds, warm_up_s;
    double zipf;          /* the exponent of the skew, below 1; 0 for uniform keys */
    double rate;          /* batches per second; latencies then count from the planned moment */
    int each_key;         /* use every key once, in order, instead of running for a time */
    long requests;        /* send so many, instead of running for a time */
    int shared;           /* all clients share one connection to each server */
    int tls, etcd, job;
    const char *prefix;   /* of the keys */
    const char *login;    /* a command with which each connection begins */
    const char *ports[SERVERS];
    clockid_t clocks[SERVERS]; /* the CPU clocks of the processes to measure */
    clockid_t leader;          /* that of one of them, which is reported by itself too; or 0 */
    int leader_pid;
    int port_count, clock_count;
    uint8_t server_of[SLOTS];
} load = {.clients = 1, .pipeline = 1, .keys = 1, .prefix = "key:", .login = "PING"};

static void *zeroed(size_t count, size_t size) {
    void *memory = calloc(count, size);
    if (!memory) die("memory");
    return memory;
}

static double clock_s(clockid_t clock) {
    struct timespec time;
    if (clock_gettime(clock, &time)) fail("a server has ended");
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static double now_s(void) {
    return clock_s(CLOCK_MONOTONIC);
}

/* Keys. */

static long draw_key(void) {
    if (!load.zipf) return lrand48() % load.keys;
    /* As in YCSB: Gray et al., "Quickly generating billion-record synthetic databases". */
    static double zeta, first_two, eta;
    if (!zeta) {
        for (long rank = 1; rank <= load.keys; rank++) zeta += pow(rank, -load.zipf);
        first_two = 1 + pow(2, -load.zipf);
        eta = (1 - pow(2.0 / load.keys, 1 - load.zipf)) / (1 - first_two / zeta);
    }
    double drawn = drand48();
    long rank = drawn * zeta >= 1;
    if (drawn * zeta >= first_two)
        rank = load.keys * pow(eta * drawn - eta + 1, 1 / (1 - load.zipf));
    /* A prime above any number of keys permutes them, so that hot keys are not neighbours. */
    return (long)((uint64_t)rank * 1000000007 % (uint64_t)load.keys);
}

static int slot_of(const char *key, size_t size) {
    uint16_t crc = 0; /* CRC-16/XMODEM, a byte at a time */
    for (size_t i = 0; i < size; i++) {
        uint8_t top = (crc >> 8) ^ (uint8_t)key[i];
        top ^= top >> 4;
        crc = (crc << 8) ^ (top << 12) ^ (top << 5) ^ top;
    }
    return crc % SLOTS;
}

/* Requests are encoded once, with gaps for the words that are replaced. */

typedef struct {
    Buffer bytes;
    size_t key_at[FIELDS], value_at[FIELDS], random_at[FIELDS];
    size_t id_at, payload_at; /* 0 for none; they are inserted, as their sizes vary */
    int keys, values, randoms, commands;
    int weight; /* 0 if it follows the request before it */
    int same_key;
} Request;

static Request requests[REQUESTS];
static int request_count, total_weight;
static char *letters, *key;
static size_t key_bytes;

static void append_head(Buffer *to, char mark, size_t number) {
    char head[32];
    append(to, head, (size_t)sprintf(head, "%c%zu\r\n", mark, number));
}

static void encode_command(Request *request, char *text) {
    Buffer *to = &request->bytes;
    char *words[FIELDS];
    int count = 0;
    for (char *word = strtok(text, " "); word; words[count++] = word, word = strtok(NULL, " "))
        if (count == FIELDS) fail("a command has too many words");
    append_head(to, '*', (size_t)count);
    for (int i = 0; i < count; i++) {
        if (!strcmp(words[i], "ID") || !strcmp(words[i], "PAYLOAD")) {
            *(*words[i] == 'I' ? &request->id_at : &request->payload_at) = to->size;
            continue;
        }
        int is_key = !strcmp(words[i], "KEY"), is_value = !strcmp(words[i], "VALUE");
        int is_random = !strcmp(words[i], "RANDOM");
        size_t size = is_key ? key_bytes : is_value ? (size_t)load.value_bytes
            : is_random ? DIGITS : strlen(words[i]);
        append_head(to, '$', size);
        if (request->keys == FIELDS || request->values == FIELDS || request->randoms == FIELDS)
            fail("a request is too long");
        if (is_random) request->random_at[request->randoms++] = to->size;
        if (is_key) request->key_at[request->keys++] = to->size;
        if (is_value) request->value_at[request->values++] = to->size;
        append(to, is_key ? key : is_value || is_random ? letters : words[i], size);
        append(to, "\r\n", 2);
    }
    request->commands++;
}

static Request encoded(const char *commands) {
    Request request = {0};
    char *copy = strdup(commands), *rest = copy;
    while (rest) encode_command(&request, strsep(&rest, "|"));
    free(copy);
    return request;
}

static void add_request(const char *text) {
    const char *commands = strchr(text, ' ');
    if (!commands || request_count == REQUESTS) fail("see the head of mix.c for the requests");
    Request *request = &requests[request_count++];
    *request = encoded(commands);
    request->same_key = !strncmp(text, "same ", 5);
    total_weight += request->weight = atoi(text);
}

static int is_followed(const Request *request) {
    return request && request + 1 < requests + request_count && !request[1].weight;
}

static const Request *next_request(const Request *last) {
    if (is_followed(last)) return last + 1;
    const Request *request = requests;
    for (long left = lrand48() % total_weight; left >= request->weight; request++)
        left -= request->weight;
    return request;
}

/* Connections. */

typedef struct {
    const Request *last;
    long key, requests; /* the last key; the size of the batch */
    int parts;          /* servers that have not answered their part of the batch yet */
    double since_s;
} Client;

typedef struct {
    Client *client;
    long replies; /* still to come; the elements of an array are added when it begins */
    const Request *step; /* of a job */
    int strings;         /* in its replies so far */
} Part;

typedef struct {
    int socket, blocked;
    void *tls;
    Buffer input, output;
    Buffer parts; /* a queue of Part, in the order in which they were sent */
    Buffer id;    /* the second string in the replies to the last step of a job, encoded */
    Call call;    /* only for etcd */
} Connection;

static int poller;

static void start_tls(Connection *connection) {
#ifdef TLS
    static SSL_CTX *context; /* It verifies nothing: the servers are the benchmark's own. */
    if (!context) {
        context = SSL_CTX_new(TLS_client_method());
        SSL_CTX_set_read_ahead(context, 1);
        if (load.etcd) SSL_CTX_set_alpn_protos(context, (const uint8_t *)"\2h2", 3);
        SSL_CTX_set_mode(
            context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    }
    connection->tls = SSL_new(context);
    SSL_set_fd(connection->tls, connection->socket);
    if (SSL_connect(connection->tls) != 1) fail("the TLS handshake failed");
#else
    (void)connection;
    fail("this program was compiled without TLS");
#endif
}

/* Send or receive. Return the number of bytes, 0 if the socket would block. */
static size_t transfer(Connection *connection, int sending, char *data, size_t size) {
#ifdef TLS
    if (connection->tls) {
        SSL *tls = connection->tls;
        int done = sending ? SSL_write(tls, data, (int)size) : SSL_read(tls, data, (int)size);
        if (done > 0) return (size_t)done;
        int why = SSL_get_error(tls, done);
        if (why == SSL_ERROR_WANT_READ || why == SSL_ERROR_WANT_WRITE) return 0;
        fail("a server has closed a connection");
    }
#endif
    int socket_ = connection->socket;
    ssize_t done = sending ? send(socket_, data, size, 0) : recv(socket_, data, size, 0);
    if (done > 0) return (size_t)done;
    if (done < 0 && errno == EAGAIN) return 0;
    fail("a server has closed a connection");
}

static void read_input(Connection *connection) {
    static char part[PART_BYTES];
    for (size_t size; (size = transfer(connection, 0, part, sizeof part));) {
        append(&connection->input, part, size);
#ifdef TLS
        /* epoll does not see the records that OpenSSL has read ahead. */
        if (connection->tls && SSL_has_pending(connection->tls)) continue;
#endif
        break;
    }
}

static void watch(Connection *connection, int operation) {
    struct epoll_event event = {EPOLLIN | (connection->blocked ? EPOLLOUT : 0), {connection}};
    if (epoll_ctl(poller, operation, connection->socket, &event)) die("epoll");
}

static void flush(Connection *connection) {
    Buffer *output = &connection->output;
    size_t sent = 0;
    for (size_t size = 1; size && sent < output->size; sent += size)
        size = transfer(connection, 1, output->data + sent, output->size - sent);
    drop(output, sent);
    if (connection->blocked != (output->size > 0)) {
        connection->blocked = output->size > 0;
        watch(connection, EPOLL_CTL_MOD);
    }
}

/* Count the first reply in `input` and return its size, or INCOMPLETE. */
static size_t read_reply(Text input, long *replies) {
    const char *end = input.size ? memchr(input.data, '\n', input.size) : NULL;
    if (!end) return INCOMPLETE;
    size_t size = (size_t)(end + 1 - input.data);
    char mark = input.data[0];
    if (mark == '-') fail(strndup(input.data + 1, size - 3));
    long length = mark == '$' || mark == '*' ? atol(input.data + 1) : 0;
    if (length < 0) fail("a key is missing");
    if (mark == '$') size += (size_t)length + 2;
    if (size > input.size) return INCOMPLETE;
    *replies += (mark == '*' ? length : 0) - 1;
    return size;
}

static void open_connection(Connection *connection, const char *port, const Request *login) {
    connection->socket = connect_to(port);
    if (load.tls) start_tls(connection);
    watch(connection, EPOLL_CTL_ADD);
    if (load.etcd) append_preface(&connection->output);
    else append(&connection->output, login->bytes.data, login->bytes.size);
    flush(connection);
    for (long replies = 1; !load.etcd && !read_reply(content(&connection->input), &replies);)
        read_input(connection);
    connection->input.size = 0;
    fcntl(connection->socket, F_SETFL, O_NONBLOCK);
}

/* The measurement. It begins and ends with a batch, so that even very long ones count whole. */

static struct {
    double start_s, begin_s, servers_s, leader_s, own_s; /* begin_s is 0 during the warm-up */
    double main_thread_s;
    long requests, value_bytes;
    Buffer latencies; /* of double */
} run;

static double servers_cpu_s(void) {
    double sum_s = 0;
    for (int i = 0; i < load.clock_count; i++) sum_s += clock_s(load.clocks[i]);
    return sum_s;
}

/* The CPU clock of a thread is only for its own process, but the scheduler tells everyone. */
static double main_thread_cpu_s(void) {
    char path[64];
    double used_ns;
    snprintf(path, sizeof path, "/proc/%d/schedstat", load.leader_pid);
    FILE *file = fopen(path, "r");
    if (!file || fscanf(file, "%lf", &used_ns) != 1) fail("cannot read the leader's schedstat");
    fclose(file);
    return used_ns / 1e9;
}

static void begin_measuring(void) {
    run.begin_s = now_s();
    run.value_bytes = 0;
    run.servers_s = servers_cpu_s();
    if (load.leader) run.leader_s = clock_s(load.leader);
    if (load.leader) run.main_thread_s = main_thread_cpu_s();
    run.own_s = clock_s(CLOCK_PROCESS_CPUTIME_ID);
}

static int ascending(const void *one, const void *other) {
    double difference = *(const double *)one - *(const double *)other;
    return (difference > 0) - (difference < 0);
}

static _Noreturn void report(void) {
    double took_s = now_s() - run.begin_s, servers_s = servers_cpu_s() - run.servers_s;
    double own_s = clock_s(CLOCK_PROCESS_CPUTIME_ID) - run.own_s;
    double leader_s = load.leader ? clock_s(load.leader) - run.leader_s : 0;
    double main_s = load.leader ? main_thread_cpu_s() - run.main_thread_s : 0;
    double *sorted = (double *)run.latencies.data;
    size_t count = run.latencies.size / sizeof *sorted;
    qsort(sorted, count, sizeof *sorted, ascending);
    printf("{\"ops_per_s\": %.1f, \"cpu_us_per_op\": %.3f, \"client_cpu_us_per_op\": %.3f, "
           "\"p50_ms\": %.3f, \"p99_ms\": %.3f, \"p999_ms\": %.3f, \"max_ms\": %.3f, "
           "\"value_bytes\": %ld",
           run.requests / took_s, 1e6 * servers_s / run.requests, 1e6 * own_s / run.requests,
           1e3 * sorted[count / 2], 1e3 * sorted[count * 99 / 100],
           1e3 * sorted[count * 999 / 1000], 1e3 * sorted[count - 1], run.value_bytes);
    if (load.leader) printf(", \"leader_cpu_us_per_op\": %.3f", 1e6 * leader_s / run.requests);
    if (load.leader) printf(", \"main_thread_us_per_op\": %.3f", 1e6 * main_s / run.requests);
    puts("}");
    exit(0);
}

static void measure(const Client *client) {
    double at_s = now_s(), latency_s = at_s - client->since_s;
    if (!run.begin_s) {
        if (at_s >= run.start_s + load.warm_up_s) begin_measuring();
        return;
    }
    append(&run.latencies, &latency_s, sizeof latency_s);
    run.requests += client->requests;
    if (load.requests ? run.requests >= load.requests : at_s >= run.begin_s + load.seconds)
        report();
}

/* Clients. */

static Client *clients, **idle; /* idle is a ring, so that a fixed rate uses all clients in turn */
static long batches_sent, idle_count, keys_used;
static Connection *connections;

static Text draw_letters(long size) {
    run.value_bytes += size;
    return (Text){letters + lrand48() % LETTERS, (size_t)size};
}

static Text draw_value(void) {
    return draw_letters(load.value_bytes);
}

/* Return it encoded, until the next call. */
static Text draw_payload(void) {
    static Buffer payload;
    double range = (double)load.value_bytes / LEAST_PAYLOAD_BYTES;
    Text value = draw_letters((long)(LEAST_PAYLOAD_BYTES * pow(range, drand48())));
    payload.size = 0;
    append_head(&payload, '$', value.size);
    append(&payload, value.data, value.size);
    append(&payload, "\r\n", 2);
    return content(&payload);
}

static void insert(Buffer *into, size_t at, Text word) {
    size_t behind = into->size - at;
    append(into, word.data, word.size);
    memmove(into->data + at + word.size, into->data + at, behind);
    memcpy(into->data + at, word.data, word.size);
}

static void write_digits(char *to, long number) {
    for (int i = DIGITS - 1; i >= 0; i--, number /= 10) to[i] = (char)('0' + number % 10);
}

static void append_request(Connection *connection, const Request *request) {
    if (load.etcd) {
        Text value = request->values ? draw_value() : (Text){0};
        add_operation(&connection->call, (Text){key, key_bytes}, value);
        return;
    }
    Buffer *to = &connection->output;
    size_t start = to->size;
    append(to, request->bytes.data, request->bytes.size);
    for (int i = 0; i < request->keys; i++)
        memcpy(to->data + start + request->key_at[i], key, key_bytes);
    for (int i = 0; i < request->values; i++)
        memcpy(to->data + start + request->value_at[i], draw_value().data, load.value_bytes);
    for (int i = 0; i < request->randoms; i++)
        write_digits(to->data + start + request->random_at[i], 100000000 + lrand48() % 900000000);
    if (request->id_at) insert(to, start + request->id_at, content(&connection->id));
    else if (request->payload_at) insert(to, start + request->payload_at, draw_payload());
}

static void send_step(Client *client, Connection *connection, const Request *step) {
    write_digits(key + key_bytes - DIGITS, client->key);
    append_request(connection, step);
    append(&connection->parts, &(Part){client, step->commands, step, 0}, sizeof(Part));
    client->parts++;
    flush(connection);
}

static void send_job(Client *client, double since_s) {
    Connection *own = connections + (client - clients) * total_weight;
    *client = (Client){.key = draw_key(), .requests = 1, .since_s = since_s};
    for (const Request *step = requests; step < requests + request_count; step++)
        if (step->weight) send_step(client, own++, step);
}

static void send_batch(Client *client, double since_s) {
    Connection *own = connections + (load.shared ? 0 : (client - clients) * load.port_count);
    long replies[SERVERS] = {0};
    client->since_s = since_s;
    for (client->requests = 0; client->requests < load.pipeline; client->requests++) {
        if (load.each_key && keys_used == load.keys) break;
        const Request *request = client->last = next_request(client->last);
        if (!request->same_key) client->key = load.each_key ? keys_used++ : draw_key();
        write_digits(key + key_bytes - DIGITS, client->key);
        int server = load.server_of[slot_of(key, key_bytes)];
        append_request(&own[server], request);
        replies[server] = load.etcd ? 1 : replies[server] + request->commands;
    }
    for (int server = 0; server < load.port_count; server++) {
        if (!replies[server]) continue;
        if (load.etcd) append_call(&own[server].output, &own[server].call, load.tls);
        append(&own[server].parts, &(Part){client, replies[server], NULL, 0}, sizeof(Part));
        client->parts++;
        flush(&own[server]);
    }
}

static void send_due_batches(void) {
    while (idle_count) {
        double at_s = now_s();
        double planned_s = load.rate ? run.start_s + batches_sent / load.rate : at_s;
        if (planned_s > at_s) return;
        idle_count--;
        (load.job ? send_job : send_batch)(idle[batches_sent++ % load.clients], planned_s);
    }
}

static void read_replies(Connection *connection) {
    read_input(connection);
    Text input = content(&connection->input);
    while (connection->parts.size) {
        Part *part = (Part *)connection->parts.data;
        size_t size = load.etcd
            ? read_frame(input, &connection->call, &connection->output, &part->replies)
            : read_reply(input, &part->replies);
        if (size == INCOMPLETE) break;
        if (part->step && input.data[0] == '$' && ++part->strings == 2) {
            connection->id.size = 0;
            append(&connection->id, input.data, size);
        }
        input = after(input, size);
        if (part->replies) continue;
        Client *client = part->client;
        const Request *step = part->step;
        drop(&connection->parts, sizeof *part);
        if (is_followed(step)) send_step(client, connection, step + 1);
        if (--client->parts) continue;
        measure(client);
        idle[(batches_sent + idle_count++) % load.clients] = client;
    }
    drop(&connection->input, connection->input.size - input.size);
}

/* Wake the loop at each planned moment. The timer has to be read for the next one. */
static int start_timer(void) {
    long period_ns = (long)ceil(1e9 / load.rate);
    struct timespec period = {period_ns / 1000000000, period_ns % 1000000000};
    int timer = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK);
    prctl(PR_SET_TIMERSLACK, 1);
    if (timerfd_settime(timer, 0, &(struct itimerspec){period, period}, NULL)) die("timer");
    struct epoll_event event = {EPOLLIN, {NULL}};
    if (epoll_ctl(poller, EPOLL_CTL_ADD, timer, &event)) die("epoll");
    return timer;
}

static _Noreturn void generate(void) {
    double heard_s = run.start_s = now_s();
    int timer = load.rate ? start_timer() : -1;
    if (!load.warm_up_s) begin_measuring();
    for (;;) {
        struct epoll_event events[EVENTS];
        send_due_batches();
        int count = epoll_wait(poller, events, EVENTS, 1000);
        double at_s = now_s();
        for (int i = 0; i < count; i++) {
            Connection *connection = events[i].data.ptr;
            if (!connection) {
                if (read(timer, &(uint64_t){0}, sizeof(uint64_t)) < 0) die("timer");
                continue;
            }
            heard_s = at_s;
            if (events[i].events & EPOLLOUT) flush(connection);
            if (events[i].events & ~EPOLLOUT) read_replies(connection);
            send_due_batches();
        }
        if (at_s > heard_s + SILENCE_S) fail("the servers do not answer");
    }
}

/* Arguments. */

static void add_route(const char *text) {
    int first, last, used = 0, server = 0;
    sscanf(text, "%d-%d:%n", &first, &last, &used);
    if (!used || first < 0 || first > last || last >= SLOTS) fail("a route is FIRST-LAST:PORT");
    while (server < load.port_count && strcmp(load.ports[server], text + used)) server++;
    if (server == SERVERS) fail("too many servers");
    if (server == load.port_count) load.ports[load.port_count++] = text + used;
    memset(load.server_of + first, server, (size_t)(last - first + 1));
}

static clockid_t clock_of(const char *pid) {
    clockid_t clock;
    if (clock_getcpuclockid(atoi(pid), &clock)) fail("a server has ended");
    return clock;
}

static void add_process(const char *pid) {
    if (load.clock_count == SERVERS) fail("too many processes");
    load.clocks[load.clock_count++] = clock_of(pid);
}

static void parse_options(int count, char **arguments) {
    static const struct option options[] = {
        {"route", 1, 0, 'r'}, {"pid", 1, 0, 'i'}, {"clients", 1, 0, 'c'}, {"pipeline", 1, 0, 'p'},
        {"keys", 1, 0, 'k'}, {"value-bytes", 1, 0, 'v'}, {"seconds", 1, 0, 's'},
        {"warm-up-s", 1, 0, 'w'}, {"zipf", 1, 0, 'z'}, {"rate", 1, 0, 'f'}, {"prefix", 1, 0, 'x'},
        {"login", 1, 0, 'l'}, {"each-key", 0, &load.each_key, 1}, {"shared", 0, &load.shared, 1},
        {"tls", 0, &load.tls, 1}, {"etcd", 0, &load.etcd, 1}, {"requests", 1, 0, 'n'},
        {"job", 0, &load.job, 1}, {"leader", 1, 0, 'L'}, {0},
    };
    for (int option; (option = getopt_long(count, arguments, "", options, NULL)) != -1;) {
        switch (option) {
        case 'r': add_route(optarg); break;
        case 'i': add_process(optarg); break;
        case 'L': load.leader = clock_of(optarg), load.leader_pid = atoi(optarg); break;
        case 'c': load.clients = atol(optarg); break;
        case 'p': load.pipeline = atol(optarg); break;
        case 'k': load.keys = atol(optarg); break;
        case 'n': load.requests = atol(optarg); break;
        case 'v': load.value_bytes = atol(optarg); break;
        case 's': load.seconds = atof(optarg); break;
        case 'w': load.warm_up_s = atof(optarg); break;
        case 'z': load.zipf = atof(optarg); break;
        case 'f': load.rate = atof(optarg); break;
        case 'x': load.prefix = optarg; break;
        case 'l': load.login = optarg; break;
        case '?': exit(1);
        }
    }
}

int main(int count, char **arguments) {
    signal(SIGPIPE, SIG_IGN);
    srand48(getpid());
    parse_options(count, arguments);
    if (load.each_key) load.requests = load.keys;
    key_bytes = (size_t)asprintf(&key, "%s%0*d", load.prefix, DIGITS, 0);
    letters = zeroed(LETTERS + (size_t)load.value_bytes, 1);
    for (long i = 0; i < LETTERS + load.value_bytes; i++) letters[i] = (char)('a' + lrand48() % 26);
    for (int i = optind; i < count; i++) add_request(arguments[i]);
    if (!load.port_count || !total_weight) fail("see the head of mix.c for the arguments");
    draw_key(); /* The first skewed key takes long. */

    clients = zeroed((size_t)load.clients, sizeof *clients);
    idle = zeroed((size_t)load.clients, sizeof *idle);
    for (; idle_count < load.clients; idle_count++) idle[idle_count] = &clients[idle_count];
    long connection_count =
        (load.shared ? 1 : load.clients) * (load.job ? total_weight : load.port_count);
    connections = zeroed((size_t)connection_count, sizeof *connections);
    Request login = encoded(load.login);
    poller = epoll_create1(0);
    for (long i = 0; i < connection_count; i++)
        open_connection(&connections[i], load.ports[i % load.port_count], &login);
    generate();
}

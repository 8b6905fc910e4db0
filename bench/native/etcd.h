/* As much of etcd's protocol as mix.c needs: Put, Range and Txn, in gRPC over HTTP/2 (RFC 9113).
 *
 * etcd's own client would take a large part of the cores that it shares with the servers.
 * A connection has one call at a time, which fits into a frame, so no window ever closes.
 * PINGs get no answer: etcd sends them only to size its windows, and so is spared that work. */

enum { FRAME_HEAD = 9, FRAME_BYTES = 16384, MESSAGE_HEAD = 5 };
enum { DATA = 0, HEADERS = 1, RST_STREAM = 3, SETTINGS = 4, GOAWAY = 7, WINDOW_UPDATE = 8 };
enum { END_STREAM = 1, ACK = 1, END_HEADERS = 4 };

typedef struct {
    uint32_t number; /* of the calls before this one */
    int operations, reads, answered;
    Buffer last, transaction; /* the last operation; all of them, as a TxnRequest */
} Call;

static void append_frame(Buffer *to, int type, int flags, uint32_t stream, Text payload) {
    if (payload.size > FRAME_BYTES) fail("a request is too large for a frame");
    append(to, &(uint32_t){htonl((uint32_t)(payload.size << 8 | (size_t)type))}, 4);
    append(to, &(uint8_t){(uint8_t)flags}, 1);
    append(to, &(uint32_t){htonl(stream)}, 4);
    append(to, payload.data, payload.size);
}

/* Append a field of Protocol Buffers that has a length. */
static void append_field(Buffer *to, int number, Text field) {
    append(to, &(uint8_t){(uint8_t)(number << 3 | 2)}, 1);
    size_t rest = field.size;
    for (; rest > 127; rest >>= 7) append(to, &(uint8_t){(uint8_t)(rest | 128)}, 1);
    append(to, &(uint8_t){(uint8_t)rest}, 1);
    append(to, field.data, field.size);
}

static void append_preface(Buffer *to) {
    append(to, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 24);
    append_frame(to, SETTINGS, 0, 0, (Text){"", 0});
    append_frame(to, WINDOW_UPDATE, 0, 0, (Text){"\x7f\0\0\0", 4});
}

/* Add a Put to the next call, or without a value a linearizable Range. */
static void add_operation(Call *call, Text key, Text value) {
    static Buffer choice;
    call->last.size = choice.size = 0;
    call->reads = !value.data;
    append_field(&call->last, 1, key);
    if (value.data) append_field(&call->last, 2, value);
    append_field(&choice, call->reads ? 1 : 2, content(&call->last));
    append_field(&call->transaction, 2, content(&choice));
    call->operations++;
}

/* Append the call with the operations that were added. Several are a transaction. */
static void append_call(Buffer *to, Call *call, int tls) {
    static Buffer message;
    int several = call->operations > 1;
    const char *method = several ? "Txn" : call->reads ? "Range" : "Put";
    uint32_t stream = 2 * call->number++ + 1;
    char headers[128]; /* in HPACK: method, scheme, path, authority, content-type and te */
    int size = sprintf(
        headers, "\x83%c\4%c/etcdserverpb.KV/%s\1\4etcd\17\20\20application/grpc%c\2te\10trailers",
        0x86 + tls, 17 + (int)strlen(method), method, 0);
    append_frame(to, HEADERS, END_HEADERS, stream, (Text){headers, (size_t)size});
    Text request = content(several ? &call->transaction : &call->last);
    message.size = 0;
    append(&message, "", 1); /* not compressed */
    append(&message, &(uint32_t){htonl((uint32_t)request.size)}, 4);
    append(&message, request.data, request.size);
    append_frame(to, DATA, END_STREAM, stream, content(&message));
    call->operations = call->answered = 0;
    call->transaction.size = 0;
}

/* Read the first frame in `input` and return its size, or INCOMPLETE. Count the call's end. */
static size_t read_frame(Text input, Call *call, Buffer *output, long *replies) {
    if (input.size < FRAME_HEAD) return INCOMPLETE;
    const uint8_t *head = (const uint8_t *)input.data, *payload = head + FRAME_HEAD;
    size_t size = (size_t)(head[0] << 16 | head[1] << 8 | head[2]);
    int type = head[3], flags = head[4];
    if (input.size < FRAME_HEAD + size) return INCOMPLETE;
    if (type == RST_STREAM || type == GOAWAY) fail("etcd has ended a call or a connection");
    if (type == SETTINGS && !(flags & ACK)) append_frame(output, SETTINGS, ACK, 0, (Text){"", 0});
    if (type == DATA && size > MESSAGE_HEAD + 1 && !call->answered++) {
        /* A response begins with a short header. Without a key, that is all of it. */
        size_t header_bytes = 2u + payload[MESSAGE_HEAD + 1];
        if (call->reads && size == MESSAGE_HEAD + header_bytes) fail("a key is missing");
    }
    if (type == HEADERS && flags & END_STREAM) {
        if (!call->answered) fail("etcd has refused a request"); /* Errors have no response. */
        --*replies;
    }
    return FRAME_HEAD + size;
}

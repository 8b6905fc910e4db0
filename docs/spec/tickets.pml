/* How a popped element survives the death of any node: a model for SPIN. It has the rules of the front, of
   _TICKETS and _EVICT, and of serving. `make spec` checks that they are enough. ../internals/tickets.md describes
   tickets, ../internals/testing.md how to run the checks.

   What happens in the model
   - The clients of one front send one kind of blocking command for one key. They time out and hang up, and the
     front restarts. Others push elements, also in scripts that the leader executes on a write set.
   - A group is its applied log; consensus is taken for granted. A message or an _EVICT is applied at any later
     time or never, a message also again. Answers and replies arrive at any time, again, or never. They name
     the front's start, so a restart loses them. A reply that the front holds is the same as one that is late.
   - A leader may evict the front at any time. Clocks are right: when it has waited 10 s after a message, no
     lease of 8 s is left from that message or an earlier one.
   - The front's node becomes the leader, loses that role, and notices it later. In cluster mode it then
     redirects its clients.
   - A client pops by script instead. The front only reserves a serial number, and the leader logs _TAKE, which is
     applied once at most, also after a restart. The front learns of that later, as relay.pml shows, and adopts the
     ticket. It then treats the ticket as that of a command that has timed out.
   - The bucket moves to another group: its tickets are copied, and later those that have changed. move.pml has
     the other steps.
   - With GRACES, a worker keeps its job only if its next command is answered, and its machine may never get the
     reply. Clocks are right here too: a worker sends that command within a grace of getting the job, and gives up
     only after an error, a dismissal or a stall of 3.75 s, all of which its front notices. The front has read
     the command when a message that it began later is answered. Without GRACES, a worker keeps what was sent.
   - With GRACES, a worker may also pop again before it has the reply. It keeps such a job once its machine has it.
   - With GRACES as NOTES, the elements are tasks of Celery, and the worker's command is the note of its task. The
     group sees the note in its log; the front never does. The worker may stall before the note for any time, and
     may be killed. The note may fail at another node, and a note that has failed may still be applied later.
   - With GRACES as NO_NOTES, the elements are tasks too, but the worker writes no notes. It may leave at any time.
   - The queue has no mark at first. Left out: the returns of jobs that are too large to read, which share the count.
   - Left out: which scripts take tickets, the order of elements, equal elements, expiry, flushes, recoveries,
     and other fronts.
     Nothing but BLMOVE adds to its destination, and nothing puts an element from there back: a ticket knows
     its element only by the value, so it would undo the move of another.

   What is checked
   - Every element is stored once, or a worker keeps it (`Truth`). With `redeliver` as `never` it may be lost after
     `done`, and so may a task that was not held, because its queue was marked as one without notes.
   - A task does not return after its note (`take_back`).
   - A task returns at most MAX_RETURNS times for a missing note, and once on a queue that has never had a note. No
     other return is counted. Only then does it go to the dead list (`count_return`, `Truth`).
   - An element is sent only while its ticket has it, and again only if an eviction, a restart or a verdict has
     returned it (`send`). With `never` it is not sent again, nor is an entry of a consumer group.
   - A read from `$` gets the first entry after those that it has found (`send`).
   - Between commands no ticket waits beside an element (`Truth`).
   - When the front has nothing left to do, its blocked clients and its tickets match (`Truth`).
   - A script pops in the log what it has popped on the write set (`Scripts`).
*/

#define BLPOP      0
#define BLMOVE     1
#define XREAD      2    /* from `$` */
#define XREADGROUP 3

#define NOTES    2      /* values of GRACES */
#define NO_NOTES 3

#ifndef COMMAND
#define COMMAND   BLPOP
#define NEVER     0     /* whether `redeliver` is `never` */
#define CLUSTER   0     /* whether the mode is cluster */
#define ELEMENTS  2     /* how much happens */
#define CALLS     2
#define CLIENTS   1     /* that are blocked at once: 1 or 2 */
#define RESTARTS  1
#define EVICTIONS 1     /* at most 2 */
#define LEADS     0     /* how often the front's node becomes the leader */
#define MOVES     0
#define SCRIPTS   0     /* entries that are executed on a write set */
#define BUDGET    9     /* tickets into which one entry puts an element */
#define GRACES    0     /* whether a reply has a grace; only with one client */
#define TAKES     0     /* calls that may be scripts that pop; only with BLPOP, and without NEVER */
#endif

#define SERIALS 6
#define MAX_RETURNS 2
#define TASKS (GRACES == NOTES || GRACES == NO_NOTES)

/* Sets of elements have a bit for each, and sets of tickets one for each serial number; the oldest is lowest. */
#define one(n)      (1 << (n))
#define has(set, n) (((set) & one(n)) != 0)
#define oldest(set) ((set) & -(set))
#define each(n)     for (n : 0 .. SERIALS - 1)
#define when(condition, action) if :: condition -> action :: else fi

/* A call is 0 as the client has sent it. Otherwise it has this bit, and for XREAD the entries up to its id. */
#define CALL 128

typedef Message {
    byte number;
    byte new, done, back, leave;
    byte unnoted;               /* the part of `back` that counts */
    byte call[SERIALS]          /* of the new tickets */
};
#define is_empty(it) (!(it.new | it.done | it.back | it.leave))

/* The front. */
byte start = 1, serial, seen;   /* seen: the highest count of evictions that it knows of */
byte blocked;                   /* the tickets that clients wait for */
byte expired;                   /* those whose clients get null once they have left */
byte confirming;                /* `never`: those whose replies wait for the answer to `done` */
byte call[SERIALS], count[SERIALS];     /* count: of evictions, in the reply that is being confirmed */
Message next;
bit in_flight, lease, renews;   /* renews: the message in flight was first sent less than 8 s ago */
bit leads, believes;            /* whether its node is the leader, and takes itself for it */

/* The last reply, until its verdict. */
mtype = { UNACKNOWLEDGED, STALLED, KILLED, UNREAD, RELAYED, ENDED, PROBE_DUE, PROBE_SENT, PROBE_ANSWERED };
byte grace, job;                /* the set of its ticket, and its element */
mtype worker;                   /* the reply is UNACKNOWLEDGED, or else the state of the worker's next command */
mtype probe;                    /* 0 while the grace lasts */
bit failed;                     /* whether the front has refused clients, or has stalled, since the reply */
bit held;                       /* whether the leader has said that time does not confirm it */

/* An earlier reply, which a pipelined pop has followed. */
byte followed, followed_job;
bit arrived;

/* On the way. */
Message message[RESTARTS + 2];  /* the last one of each start; 0 is for an older one */
bit answered;
byte answer_count, answer_kept;
#define RETURN 3                /* what an eviction of all tickets counts: more than all others */
#define COUNTS (RETURN * EVICTIONS + 1)
byte delivered[COUNTS];         /* by count of evictions: the tickets whose replies were sent with it */
byte reply[SERIALS];
byte unheld;                    /* the tickets whose replies were sent while the mark was WITHOUT */
byte late_notes;                /* the elements whose failed notes may yet be applied */
byte evict_start, evict_number; /* an _EVICT that is proposed */
bit evict_all;
byte take_start, take_serial;   /* a _TAKE that is proposed */
byte unadopted;                 /* the tickets of scripts, until the front hears of them */

/* The bucket. */
typedef Tickets {
    byte waiting, filled;
    byte noted;                 /* a part of `filled` */
    byte value[SERIALS]         /* the call while it waits; then an element, or the call to ask for next */
};
Tickets rows, copy;             /* copy: at the target of a move */
byte dirty;
bit copying;
byte session_start, session_number, evictions;
byte source, target;            /* target: the destination of BLMOVE, or the pending entries of the group */
byte awaited;                   /* the index of waiting tickets, in memory */
byte room = BUDGET;             /* in the entry that is applied */
mtype = { WITH, WITHOUT };
mtype mark;                     /* whether the queue has notes; 0 while that is unknown */
byte returns[ELEMENTS], dead;   /* the counts, and the dead list */

/* An entry from a write set: each push is a request. A script pops behind them, or within the last one. */
byte executed, popped;
bit joined;

/* For the checks. */
byte pushed, sent, kept, taken; /* kept: by a worker. taken: by a script, or out of the destination */
byte in_tickets, returned, risked;      /* returned: after it was sent. risked: confirmed, and not yet sent */
byte recorded;                  /* the elements whose note was applied since they last left the queue */
byte abandoned[ELEMENTS];       /* how often a worker has left or stalled for good, while the front was sound */
bit has_had_note;
byte since[SERIALS];            /* XREAD: the call that the front has first learnt for this client */
byte calls = CALLS, restarts = RESTARTS, evicts = EVICTIONS, terms = LEADS, moves = MOVES, scripts = SCRIPTS;
byte takes = TAKES;
byte i, j, k, e, gone, counted; /* 0 between steps */

/* ---- The state machine ---- */

#define supply(c)     (COMMAND == XREAD -> source & ~(c) : source)
#define element_of(s) (has(rows.filled, s) && rows.value[s] < CALL -> rows.value[s] : 0)
#define unnoted_of(s) (has(rows.noted, s) -> 0 : element_of(s))
#define index_of(element) ((element) >> 1)      /* of at most two elements */

inline put(s, waits, fills, what) {
    rows.waiting = rows.waiting & ~one(s) | waits << s;
    rows.filled = rows.filled & ~one(s) | fills << s;
    rows.noted = rows.noted & ~one(s);
    rows.value[s] = what;
    awaited = awaited & ~one(s) | waits << s;
    dirty = dirty | copying << s
}

inline delete(s) {
    put(s, 0, 0, 0)
}

inline fill(s) {
    if
    :: !room -> put(s, 0, 1, CALL | rows.value[s])
    :: else ->
        room--;
        e = oldest(supply(rows.value[s]));
        printf("group: fills ticket %d with element %d\n", s, e);
        put(s, 0, 1, e);
        recorded = recorded & ~e;
        when(COMMAND != XREAD, source = source & ~e);
        when(COMMAND == BLMOVE || COMMAND == XREADGROUP, target = target | e)
    fi
}

inline serve() {
    each(j) { when(has(awaited, j) && supply(rows.value[j]), fill(j)) }
    j = 0
}

inline issue(s, its_call) {
    if
    :: COMMAND == XREAD && !its_call -> put(s, 0, 1, CALL | source)
    :: else -> put(s, 1, 0, its_call); when(supply(its_call), fill(s))
    fi
}

/* The HSET of a task's tag. Its ticket stays, because its reply may be unsent. */
inline note(element) {
    printf("group: applies the note of element %d\n", element);
    kept = kept | element; recorded = recorded | element; returns[index_of(element)] = 0;
    each(j) {
        if
        :: unnoted_of(j) == element ->
            rows.noted = rows.noted | one(j); dirty = dirty | copying << j;
            mark = WITH; has_had_note = 1
        :: else
        fi
    }
    j = 0
}

/* Count the return of the task `e`. If that is one too many, set it aside, and clear `e`. */
inline count_return() {
    returns[index_of(e)]++;
    assert(returns[index_of(e)] <= abandoned[index_of(e)]);
    if
    :: returns[index_of(e)] > (mark == WITH -> MAX_RETURNS : 1) ->
        printf("group: sets element %d aside\n", e);
        assert(abandoned[index_of(e)] > (has_had_note -> MAX_RETURNS : 1));
        dead = dead | e; e = 0;
        when(!mark, mark = WITHOUT)
    :: else
    fi
}

inline take_back(is_eviction) {
    each(j) {
        e = (has(gone, j) -> unnoted_of(j) : 0);
        when(e && has(counted, j), count_return());
        if
        :: e && (COMMAND == BLPOP || COMMAND == BLMOVE && target & e) ->
            printf("group: returns element %d of ticket %d\n", e, j);
            assert(!(recorded & e));
            source = source | e; target = target & ~e;
            when(is_eviction, returned = returned | sent & e)
        :: else
        fi;
        when(has(gone & (rows.waiting | rows.filled), j), delete(j))
    }
    counted = 0;
    gone = 0;
    serve()
}

/* Whoever leads sends the replies of all filled tickets. */
inline end_entry() {
    in_tickets = 0;
    each(i) {
        assert(COMMAND != BLPOP || !(in_tickets & unnoted_of(i)));
        in_tickets = in_tickets | unnoted_of(i);
        if
        :: session_start == start && has(rows.filled & (blocked | unadopted), i) ->
            delivered[evictions] = delivered[evictions] | one(i); reply[i] = rows.value[i];
            when(mark == WITHOUT, unheld = unheld | one(i))
        :: else
        fi
    }
    i = 0; e = 0; room = BUDGET
}

#define m message[n]
#define is_later (its_start > session_start || its_start == session_start && m.number > session_number)

/* _TICKETS */
inline apply(its_start, n) {
    if
    :: is_later ->
        printf("group: message %d of start %d: new %d, done %d, back %d, leave %d\n",
               m.number, its_start, m.new, m.done, m.back, m.leave);
        when(its_start != session_start, gone = 255; take_back(true); evictions = 0);
        session_start = its_start; session_number = m.number;
        each(i) { when(has(m.new & ~(rows.waiting | rows.filled), i), issue(i, m.call[i])) }
        when(TASKS && !mark && m.done & rows.filled & ~rows.noted, mark = WITHOUT);
        each(i) { when(has(m.done & rows.filled | m.leave & rows.waiting, i), delete(i)) }
        gone = m.back; counted = m.unnoted; take_back(false);
        end_entry()
    :: else
    fi
}

#define evicted (rows.waiting | (evict_all -> rows.filled : 0))

inline forget_eviction() {
    evict_start = 0; evict_number = 0; evict_all = 0
}

/* _EVICT */
inline evict() {
    if
    :: evicted && evict_start == session_start && evict_number == session_number ->
        printf("group: evicts tickets %d\n", evicted);
        evictions = evictions + (evict_all -> RETURN : 1);
        gone = evicted; take_back(true);
        end_entry()
    :: else
    fi;
    forget_eviction()
}

/* _TAKE. It pops first: the leader has executed the script before anything returns. */
inline take() {
    if
    :: source && take_start >= session_start ->
        k = oldest(source); source = source & ~k;
        printf("group: a script of start %d takes element %d with ticket %d\n", take_start, k, take_serial);
        if
        :: take_start > session_start ->
            gone = 255; take_back(true);
            session_start = take_start; session_number = 0; evictions = 0
        :: else
        fi;
        put(take_serial, 0, 1, k); k = 0;
        when(take_start == start, unadopted = unadopted | one(take_serial));
        end_entry()
    :: else
    fi;
    take_start = 0; take_serial = 0
}

inline push(element) {
    printf("group: pushes element %d\n", element);
    pushed = pushed | element; source = source | element
}

#define flight    message[start]
#define unpushed  (one(ELEMENTS) - 1 & ~pushed)
#define log_is_free (!executed)       /* an entry directly follows the state on which it was executed */

active proctype Log() {
end:
    do
    :: d_step { log_is_free && in_flight ->
        apply(start, start);
        answered = 1; answer_count = evictions; answer_kept = flight.leave & rows.filled
       }
    :: d_step { log_is_free && start > 1 && message[start - 1].number -> apply(start - 1, start - 1); skip }
    :: d_step { log_is_free && flight.number > 1 ->         /* the first message comes again */
        message[0].number = 1; message[0].new = one(0);
        apply(start, 0);
        message[0].number = 0; message[0].new = 0
       }
    :: d_step { log_is_free && evict_start -> evict() }
    :: d_step { log_is_free && take_start -> take() }
    :: d_step { log_is_free && late_notes ->
        k = oldest(late_notes); late_notes = late_notes & ~k;
        note(k); k = 0; end_entry()
       }
    :: d_step { log_is_free && unpushed -> e = oldest(unpushed); push(e); serve(); end_entry() }
    :: d_step { log_is_free && COMMAND == BLMOVE && target ->
        printf("group: removes element %d from the destination\n", oldest(target));
        taken = taken | oldest(target); target = target & ~oldest(target)
       }
    od
}

/* ---- The leader ---- */

inline propose_eviction(all) {
    printf("leader: no message after %d of start %d; all: %d\n", session_number, session_start, all);
    evicts--;
    evict_start = session_start; evict_number = session_number; evict_all = all
}

#define may_evict (evicts > 0 && !evict_start && !leads)

active proctype Leader() {
end:
    do
    :: d_step { may_evict && rows.waiting -> propose_eviction(0) }      /* after 3 s, or a closed link */
    :: d_step { may_evict && rows.waiting | rows.filled -> propose_eviction(1);     /* after 10 s */
        when(session_start == start, lease = 0; renews = renews && flight.number > session_number)
       }
    od
}

active proctype Scripts() {
    byte keys, used, left;      /* the write set, the tickets that it has served, and its budget */
end:
    do
    :: atomic { scripts > 0 && !executed && unpushed ->
        scripts--;
        if :: executed = oldest(unpushed) :: executed = unpushed fi;
        if :: joined = 0 :: joined = 1 fi;
        keys = source; left = BUDGET;
        for (i : 0 .. ELEMENTS - 1) {
            keys = keys | executed & one(i);
            each(j) {
                if
                :: has(executed, i) && !(joined && executed >> i == 1) && keys && has(awaited & ~used, j) ->
                    keys = keys & ~oldest(keys); used = used | one(j);
                    if :: left -> left-- :: else -> joined = 0; executed = 0 fi     /* the entry ends before the script */
                :: else
                fi
            }
        }
        popped = (executed -> oldest(keys) : 0);
        printf("leader: executes pushes of %d and a pop of %d; in one script: %d\n", executed, popped, joined);
        i = 0; j = 0; keys = 0; used = 0; left = 0
       }
    :: d_step { executed ->
        for (i : 0 .. ELEMENTS - 1) {
            when(has(executed, i), push(one(i)));
            when(!joined || executed >> i > 1, serve())       /* never within a request */
        }
        assert(oldest(source) == popped);
        source = source & ~popped; taken = taken | popped;
        serve(); end_entry();
        executed = 0; popped = 0; joined = 0
       }
    od
}

/* ---- The front ---- */

#define redirects (CLUSTER && !believes)

inline ask(c, its_since) {
    assert(serial < SERIALS);
    printf("front: asks for ticket %d\n", serial);
    call[serial] = c; since[serial] = its_since; next.call[serial] = c;
    blocked = blocked | one(serial); next.new = next.new | one(serial);
    serial++
}

inline forget(s) {
    blocked = blocked & ~one(s); expired = expired & ~one(s); confirming = confirming & ~one(s);
    call[s] = 0; since[s] = 0; count[s] = 0; reply[s] = 0; unheld = unheld & ~one(s);
    for (j : 0 .. COUNTS - 1) { delivered[j] = delivered[j] & ~one(s) }
    j = 0
}

inline ask_again(s, c) {
    if
    :: has(expired, s) || redirects -> printf("front: null or MOVED for ticket %d\n", s)
    :: else -> ask(c, since[s])
    fi;
    forget(s)
}

/* A ticket whose `new` has yet to be sent is not among the evicted. */
inline note_evictions(c) {
    when(c > seen, seen = c; next.leave = next.leave | blocked & ~next.new)
}

inline send(s) {
    printf("front: sends element %d of ticket %d\n", reply[s], s);
    if
    :: COMMAND == XREAD -> assert(reply[s] == oldest(~since[s]))
    :: else ->
        assert(NEVER || element_of(s) == reply[s]);
        assert(!(sent & reply[s]) || !NEVER && COMMAND != XREADGROUP && returned & reply[s]);
        sent = sent | reply[s]; returned = returned & ~reply[s]; risked = risked & ~reply[s];
        when(!GRACES || NEVER, kept = kept | reply[s])
    fi;
    forget(s)
}

inline forget_grace() {
    grace = 0; job = 0; worker = 0; probe = 0; failed = 0; held = 0
}

inline forget_followed() {
    followed = 0; followed_job = 0; arrived = 0
}

inline report(is_done) {
    printf("front: verdict on element %d; done: %d\n", job, is_done);
    if
    :: is_done -> next.done = next.done | grace
    :: else -> next.back = next.back | grace; returned = returned | job
    fi;
    forget_grace()
}

inline report_unnoted() {
    abandoned[index_of(job)]++;
    next.unnoted = next.unnoted | grace;
    report(false)
}

inline adopt(s) {
    printf("front: adopts ticket %d\n", s);
    unadopted = unadopted & ~one(s);
    when(grace, report(!failed));
    blocked = blocked | one(s); expired = expired | one(s); next.leave = next.leave | one(s)
}

inline clear(it) {
    it.new = 0; it.done = 0; it.back = 0; it.leave = 0; it.unnoted = 0;
    each(i) { it.call[i] = 0 }
    i = 0
}

inline take_answer() {
    printf("front: answer to message %d: %d evictions, kept %d\n", flight.number, answer_count, answer_kept);
    lease = lease || renews;
    when(probe == PROBE_SENT, probe = PROBE_ANSWERED; when(worker == UNREAD, worker = RELAYED));
    note_evictions(answer_count);
    each(i) {
        if
        :: has(blocked & flight.leave & ~answer_kept, i) -> ask_again(i, call[i])
        :: has(confirming & flight.done, i) && count[i] / RETURN == answer_count / RETURN -> send(i)
        :: has(confirming & flight.done, i) && count[i] / RETURN != answer_count / RETURN -> ask_again(i, call[i])
        :: else
        fi
    }
    clear(flight);
    in_flight = 0; renews = 0; answered = 0; answer_count = 0; answer_kept = 0
}

/* Heartbeats that would tell the front nothing are left out. */
#define message_is_due (!is_empty(next) || probe == PROBE_DUE || blocked && (!lease || seen < evictions))
#define unanswered (blocked | confirming | unadopted | (take_start == start -> one(take_serial) : 0))
#define client_is_free (!unanswered || CLIENTS == 2 && unanswered == oldest(unanswered))

active proctype Front() {
end:
    do
    :: d_step { calls > 0 && client_is_free && !redirects && (!grace || worker == ENDED) ->
        when(grace, report(!failed));       /* the next pop needs no probe */
        calls--; ask(0, 0)
       }
    :: d_step { calls > 0 && client_is_free && !redirects && worker == UNACKNOWLEDGED && !followed ->
        printf("front: gets a pipelined pop\n");
        followed = grace; followed_job = job; forget_grace();
        calls--; ask(0, 0)
       }
    :: d_step { calls > 0 && takes > 0 && !take_start && client_is_free && !redirects && (!grace || worker == ENDED) ->
        printf("front: reserves ticket %d for a script\n", serial);
        calls--; takes--; take_start = start; take_serial = serial; serial++
       }
    :: d_step { !in_flight && message_is_due ->
        flight.number++;
        flight.new = next.new; flight.done = next.done; flight.back = next.back; flight.leave = next.leave;
        flight.unnoted = next.unnoted;
        each(i) { flight.call[i] = next.call[i] }
        clear(next);
        when(probe == PROBE_DUE, probe = PROBE_SENT);
        in_flight = 1; renews = 1
       }
    :: d_step { answered -> take_answer() }

    :: d_step { terms > 0 && !believes && log_is_free ->      /* a proposal of an earlier leader is applied or lost */
        printf("front: becomes the leader\n");
        terms--; leads = 1; believes = 1; forget_eviction()
       }
    :: d_step { leads && !lease && delivered[evictions] ->
        printf("front: a majority confirms that it leads\n");
        note_evictions(evictions); lease = 1
       }
    :: d_step { leads -> printf("front: another node leads, or has the bucket\n"); leads = 0 }
    :: d_step { believes && !leads ->
        printf("front: notices that\n");
        believes = 0;
        when(CLUSTER, next.leave = next.leave | blocked)
       }

    :: d_step { restarts > 0 && (flight.number && (calls > 0 || !is_empty(flight)) || take_start || unadopted) ->
        printf("front: restarts\n");
        restarts--; start++;
        each(i) { forget(i) }
        forget_grace(); forget_followed();
        clear(next);
        serial = 0; unadopted = 0; seen = 0; lease = 0; leads = 0; believes = 0;
        in_flight = 0; renews = 0; answered = 0; answer_count = 0; answer_kept = 0
       }
    od
}

#define is_delivered(c) (c < COUNTS && has(blocked & delivered[c % COUNTS], s) && c >= seen)

inline take_reply(c) {
    note_evictions(c);
    if
    :: reply[s] >= CALL ->
        next.back = next.back | one(s);
        when(!since[s], since[s] = reply[s]);
        ask_again(s, reply[s])
    :: reply[s] < CALL && NEVER ->
        next.done = next.done | one(s); count[s] = c; risked = risked | reply[s];
        blocked = blocked & ~one(s); confirming = confirming | one(s)
    :: reply[s] < CALL && !NEVER && lease ->
        if
        :: GRACES ->
            grace = one(s); job = reply[s]; worker = UNACKNOWLEDGED;
            held = TASKS && !has(unheld, s);
            when(TASKS && mark == WITHOUT && !held, kept = kept | job)      /* it is no longer protected */
        :: else -> next.done = next.done | one(s)
        fi;
        send(s)
    :: else
    fi
}

active [SERIALS] proctype Ticket() {
    byte s = _pid % SERIALS;
end:
    do
    :: d_step { is_delivered(0) -> take_reply(0) }
    :: d_step { is_delivered(1) -> take_reply(1) }
    :: d_step { is_delivered(2) -> take_reply(2) }
    :: d_step { is_delivered(3) -> take_reply(3) }
    :: d_step { is_delivered(4) -> take_reply(4) }
    :: d_step { is_delivered(6) -> take_reply(6) }
    :: d_step { has(unadopted, s) -> adopt(s) }
    :: d_step { has(blocked & ~expired, s) ->
        printf("front: time-out for ticket %d\n", s);
        expired = expired | one(s); next.leave = next.leave | one(s)
       }
    :: d_step { has(blocked, s) ->
        printf("front: the client of ticket %d hangs up\n", s);
        next.back = next.back | one(s); forget(s)
       }
    od
}

/* ---- The grace, and its verdict ---- */

#define is_asking (worker == UNREAD || worker == RELAYED)

active proctype Worker() {
end:
    do
    :: d_step { worker == UNACKNOWLEDGED ->
        printf("worker: gets element %d, and sends a command\n", job);
        worker = UNREAD; probe = 0          /* a reply that was late gets another grace */
       }
    :: d_step { GRACES == NOTES && worker == UNACKNOWLEDGED -> worker = STALLED }
    :: d_step { worker == STALLED -> worker = UNREAD }
    :: d_step { worker == STALLED -> printf("worker: is killed\n"); worker = KILLED }
    :: d_step { followed && !arrived -> arrived = 1; kept = kept | followed_job }
    :: d_step { worker == UNREAD -> worker = RELAYED }
    :: d_step { worker == RELAYED && log_is_free ->
        printf("worker: is answered\n");
        worker = ENDED; kept = kept | job;
        when(GRACES == NOTES, note(job); end_entry())
       }
    :: d_step { is_asking && failed -> printf("worker: drops element %d\n", job); worker = ENDED }
    :: d_step { GRACES == NOTES && is_asking ->
        printf("worker: its note fails at another node, so it hangs up\n");
        worker = KILLED; late_notes = late_notes | job
       }
    :: d_step { TASKS && worker == ENDED -> printf("worker: leaves\n"); worker = KILLED }
    od
}

active proctype Verdict() {
end:
    do
    :: d_step { grace && !failed -> printf("front: refuses clients, or stalls\n"); failed = 1 }
    :: d_step { grace && !probe -> printf("front: the grace ends by time or hang-up\n"); probe = PROBE_DUE }
    :: d_step { failed -> report(false) }
    :: d_step { probe && worker == UNACKNOWLEDGED -> report(false) }    /* after 10 s, or the connection's end */
    :: d_step { !failed && worker != UNACKNOWLEDGED && probe == PROBE_ANSWERED && worker != RELAYED && !held ->
        report(true)
       }
    :: d_step { held && !failed && worker == KILLED -> report_unnoted() }
    :: d_step { held && !failed && worker == STALLED -> report_unnoted() }      /* after 15 minutes */
    :: d_step { followed && arrived -> next.done = next.done | followed; forget_followed() }
    :: d_step { followed && !arrived ->     /* after 10 s, or the connection's end */
        next.back = next.back | followed; returned = returned | followed_job; forget_followed()
       }
    od
}

/* ---- Moves ---- */

inline copy_rows(from, to, set) {
    to.waiting = to.waiting & ~set | from.waiting & set;
    to.filled = to.filled & ~set | from.filled & set;
    to.noted = to.noted & ~set | from.noted & set;
    each(i) { when(has(set, i), to.value[i] = from.value[i]) }
    i = 0
}

active proctype Move() {
end:
    do
    :: d_step { moves > 0 && !copying && session_start ->
        printf("move: copies the tickets\n");
        moves--; copying = 1; copy_rows(rows, copy, 255)
       }
    :: d_step { copying && log_is_free ->
        printf("move: the target serves the bucket\n");
        copy_rows(rows, copy, dirty);
        copy_rows(copy, rows, 255);     /* the keys and the session have come in the same way */
        awaited = rows.waiting;
        end_entry();
        each(i) { copy.value[i] = 0 }
        i = 0; copy.waiting = 0; copy.filled = 0; copy.noted = 0; copying = 0; dirty = 0; leads = 0
       }
    od
}

/* ---- The checks ---- */

#define is_stream (COMMAND == XREAD || COMMAND == XREADGROUP)
#define stored_once (!(source & (target | taken | (COMMAND == BLPOP -> in_tickets : 0))))

/* An element in the destination of BLMOVE that no ticket has, and no worker keeps, counts as lost. */
#define none_is_lost (!(pushed & ~(source | taken | (is_stream -> target : in_tickets | kept | risked | dead))))

#define waits_in_vain(s) (s < SERIALS && has(rows.waiting, s) && supply(rows.value[s]))
#define all_are_served (!(waits_in_vain(0) || waits_in_vain(1) || waits_in_vain(2) || \
                          waits_in_vain(3) || waits_in_vain(4) || waits_in_vain(5)))

/* The tickets of a front that has died are left to _EVICT. */
#define is_at_rest (session_start == start && !(grace | followed | unadopted) && !in_flight && !message_is_due && \
                    !(blocked & delivered[seen]))
#define only_waits (!(rows.filled | expired | confirming) && !(redirects && blocked))
#define tickets_match (!is_at_rest || rows.waiting == blocked && only_waits)

#define returns_are_bounded (!(returns[0] > (GRACES == NO_NOTES -> 1 : MAX_RETURNS) && !has(dead, 0)))
#define mark_is_right (has_had_note == (mark == WITH) && (!dead || mark))

active proctype Truth() {
end:
    atomic { !(stored_once && none_is_lost && all_are_served && tickets_match && returns_are_bounded && mark_is_right) ->
        assert(stored_once); assert(none_is_lost); assert(all_are_served); assert(tickets_match);
        assert(returns_are_bounded); assert(mark_is_right)
    }
}

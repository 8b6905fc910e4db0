/* How the writes of a front take effect exactly once in standalone mode: a model for SPIN. It has the rules of
   the front, of the leader and of _BATCH. `make spec` checks that they are enough. ../internals/relay.md describes
   the relay, ../internals/testing.md how to run the checks.

   What happens in the model
   - One front sends a few commands for one database, in numbered batches. It may repeat a batch at any time, to
     either of two nodes. Commands time out, and the front restarts.
   - A frame may arrive at any time, again, or never. But an attempt reaches only one process: it is lost when
     its receiver restarts, as the connection is. Answers do reach a front that has restarted.
   - Either node may act as the leader at any time. A group is its applied log; consensus is taken for granted.
     A proposal is applied at any later time or never, also after its leader has given up or restarted.
   - The database moves between two groups, in one step: move.pml has the others.
   - Any batch may have scripts, so that the leader plays it on a write set. Each time a script may write or only
     read, as other fronts change the keys. The entry directly follows the state on which the batch was played,
     or is lost. So playing and applying are one step.
   - A list of replies may end behind any command.

   What is checked
   - No command takes effect twice, or after a later one (`execute`).
   - Replies are those of their commands, come in order (`finish`), and stay true (`Truth`): what was refused or
     has only read never writes.
   - The log skips no effects that other scripts may have seen on the write set (`play`).
   - The group never takes the batch under way for an old one, so a repeat can always end it (`Truth`).
*/

#ifndef COMMANDS    /* how much happens */
#define COMMANDS 2
#define ATTEMPTS 3
#define RESTARTS 1  /* of the front */
#define CRASHES  1  /* of leaders */
#define MOVES    1
#endif

/* Sets of commands have a bit for each, the oldest lowest. */
#define ALL          ((1 << COMMANDS) - 1)
#define oldest(set)  ((set) & -(set))
#define before(a, b) ((b) == 0 || (a) < oldest(b))

/* A start of the front with the number of a batch or an attempt. Pairs are ordered by their starts first. */
#define pair(start, number) ((start) * 16 + (number))

/* The front. */
byte start = 1, number, attempt;
byte unsent = ALL;              /* commands that clients have yet to send */
byte waiting;                   /* commands without a reply */
byte batch;                     /* the commands of the batch under way; 0: there is none */
bit repeats;                    /* that batch has been sent */

mtype = { LOGGED, UNLOGGED };

/* An attempt, and the answer to it. *Again* is left out: the front may repeat without a reason. */
typedef Frame {
    byte batch, attempt;        /* pairs */
    bit first;                  /* of the attempts of its batch */
    byte commands;
    byte to;                    /* the node; 0: its process has ended */
    bit proposed;               /* it is in a log, and not yet applied */
    mtype answer;               /* UNLOGGED: a refusal, or the replies of scripts that have only read */
    byte answered, wrote        /* the list: the commands that have a reply, and those that have written */
};
Frame frame[ATTEMPTS + 1];      /* from 1 on */
byte frames;

/* What a node remembers of the relay, whether it leads or not. */
typedef Leader {
    byte attempt;               /* the highest pair that it has seen */
    byte work;                  /* the frame that it works on, or 0 */
    byte newest                 /* the frame to answer: a later one if the batch was repeated meanwhile */
};
Leader leader[3];               /* from 1 on */

/* The relay's row in each group. */
typedef Row {
    byte batch, answered, wrote
};
Row row[2];
bit owner;
#define kept row[owner]

byte written;                   /* the commands that have taken effect */
byte told, told_written;        /* those whose clients know the outcome, and that they have written */
byte restarts = RESTARTS, crashes = CRASHES, moves = MOVES;

/* ---- The front ---- */

#define is_current(f) (batch && f.batch == pair(start, number))
#define is_newest(f)  (f.attempt == pair(start, attempt))
#define timed_out     (batch & ~waiting)

inline send(n) {
    frames++; attempt++;
    frame[frames].batch = pair(start, number);
    frame[frames].attempt = pair(start, attempt);
    frame[frames].first = !repeats;
    frame[frames].commands = (timed_out -> 0 : batch);
    frame[frames].to = n;
    repeats = 1;
    printf("front: frame %d to node %d: batch %d, commands %d\n", frames, n, number, frame[frames].commands)
}

/* Commands beyond the list go on waiting, so they are at the head of the next batch. */
inline finish(f) {
    printf("front: replies to %d, of which %d have written\n", f.answered, f.wrote);
    assert((f.answered & ~batch) == 0 && before(f.answered, waiting & ~f.answered));
    told = told | (f.answered & waiting);
    told_written = told_written | (f.wrote & waiting);
    waiting = waiting & ~f.answered;
    batch = 0; repeats = 0
}

active proctype Front() {
end:
    do
    :: atomic { frames < ATTEMPTS && (batch || waiting || unsent) ->
        if
        :: !batch ->
            do
            :: unsent -> waiting = waiting | oldest(unsent); unsent = unsent & ~waiting
            :: waiting -> break
            od;
            number++; batch = waiting
        :: else
        fi;
        if
        :: send(1)
        :: frames > 0 -> send(2)        /* the nodes are alike until one has got a frame */
        fi
       }
    :: d_step { batch & waiting && frames < ATTEMPTS ->
        printf("front: TIMEOUT for the oldest command\n");
        waiting = waiting & ~oldest(waiting)
       }
    :: d_step { (batch & waiting) > oldest(waiting) && frames < ATTEMPTS ->
        printf("front: TIMEOUT for all but the oldest command, a blocking pop\n");
        waiting = oldest(waiting)
       }
    :: d_step { restarts > 0 && unsent && frames > 0 && frames < ATTEMPTS ->
        printf("front: restarts\n");
        restarts--; start++;
        number = 0; attempt = 0; waiting = 0; batch = 0; repeats = 0
       }
    od
}

/* ---- A frame: all that happens because of it ---- */

#define this       frame[id]
#define node       leader[this.to]
#define works      (node.work == id)
#define may_begin  (works && !this.proposed)
#define superseded (node.newest != id)

inline reply(kind, set, writers) {
    frame[node.newest].answer = kind;
    frame[node.newest].answered = set;
    frame[node.newest].wrote = writers
}

/* Only the first attempt knows that no other one is in a log. */
inline reply_unlogged(those) {
    printf("node %d: does not log %d of frame %d\n", this.to, those, id);
    if
    :: !superseded -> reply(UNLOGGED, those, 0)
    :: else
    fi
}

inline end_work() {
    if
    :: works -> node.work = 0; node.newest = 0
    :: else
    fi;
    part = 0; writes = 0
}

#define is_new(f) (f.batch > kept.batch)

inline execute(commands) {
    assert(before(written, commands));
    written = written | commands
}

/* _BATCH */
inline apply(f) {
    if
    :: is_new(f) ->
        printf("group %d: executes %d of frame %d; %d write\n", owner, part, id, writes);
        execute(writes);
        kept.batch = f.batch; kept.answered = part; kept.wrote = writes
    :: else -> printf("group %d: skips frame %d\n", owner, id)
    fi;
    if
    :: works && f.batch == kept.batch -> reply(LOGGED, kept.answered, kept.wrote)
    :: else
    fi
}

/* Choose the commands that the limits allow, at least one, and those of them that write. */
inline run_commands(scripts) {
    do
    :: part != this.commands ->
        if
        :: writes = writes | oldest(this.commands & ~part)
        :: scripts
        fi;
        part = part | oldest(this.commands & ~part)
    :: part || !this.commands -> break
    od
}

inline play() {
    if
    :: is_new(this) -> run_commands(true)
    :: else                     /* it is logged without its commands */
    fi;
    if
    :: part && !writes && this.first -> reply_unlogged(part)
    :: else -> assert(!writes || is_new(this)); apply(this)
    fi
}

active [ATTEMPTS] proctype Attempt() {
    byte id = _pid, part, writes;
end:
    do
    /* The leader */
    :: d_step { this.to && this.attempt > node.attempt ->
        printf("node %d: gets frame %d\n", this.to, id);
        node.attempt = this.attempt;
        node.newest = id;
        if
        :: node.work && frame[node.work].batch == this.batch    /* it goes on with the older attempt */
        :: else -> node.work = id
        fi
       }
    :: d_step { may_begin && this.first -> reply_unlogged(this.commands); end_work() }     /* a refusal */
    :: atomic { may_begin && this.commands -> play(); end_work() }
    :: d_step { may_begin -> printf("node %d: proposes frame %d\n", this.to, id); this.proposed = 1 }
    :: d_step { works -> printf("node %d: gives up frame %d\n", this.to, id); end_work() }

    /* The log */
    :: atomic { this.proposed -> this.proposed = 0; run_commands(false); apply(this); end_work() }

    /* The front */
    :: d_step { is_current(this) && this.answer == LOGGED -> finish(this) }
    :: d_step { is_current(this) && this.answer == UNLOGGED && is_newest(this) -> finish(this) }
    od
}

/* ---- Faults and moves ---- */

inline crash(n) {
    printf("node %d: restarts\n", n);
    crashes--;
    leader[n].attempt = 0; leader[n].work = 0; leader[n].newest = 0;
    for (i : 1 .. ATTEMPTS) {
        frame[i].to = (frame[i].to == n -> 0 : frame[i].to)
    }
    i = 0
}

active proctype Cluster() {
    byte i;
end:
    do
    :: d_step { crashes > 0 && leader[1].attempt -> crash(1) }
    :: d_step { crashes > 0 && leader[2].attempt -> crash(2) }
    :: d_step { moves > 0 && kept.batch ->
        printf("the database moves to group %d\n", 1 - owner);
        moves--;
        row[1 - owner].batch = kept.batch;
        row[1 - owner].answered = kept.answered; row[1 - owner].wrote = kept.wrote;
        kept.batch = 0; kept.answered = 0; kept.wrote = 0;
        owner = 1 - owner
       }
    od
}

#define replies_are_true ((written & told) == told_written)
#define batch_can_end    (!batch || pair(start, number) >= kept.batch)

active proctype Truth() {
end:
    atomic { !(replies_are_true && batch_can_end) -> assert(replies_are_true); assert(batch_can_end) }
}

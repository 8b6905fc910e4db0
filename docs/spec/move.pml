/* How a bucket moves from one group (S, the source) to another (T, the target) while clients write to it:
   a model for SPIN. It says what each command needs when it is applied. `make spec` checks that this is
   enough. ../internals/moves.md describes how leaders carry out a move, ../internals/testing.md how to run the
   checks.

   What happens in the model
   - One bucket with a few keys moves between two groups, there and back. It stands for a run of buckets: a
     command takes effect for all of them or for none. Each group is its applied log; consensus is taken for
     granted.
   - Leaders have no state. An old message may arrive at any time, again, or never, so a command may be
     applied at any time once there was a reason for it. Refused commands change nothing and are left out.
   - Two leaders of T may each have a page under way. Replicas of S that are behind may answer pulls.
   - S marks each row that changes with an index, to find it for T. The mark may be later than the change.
   - Operators cancel moves, and clients send FLUSHALL.
   - A group loses most of its replicas for good, and the end of its log with them. It goes on from an earlier
     state, as the table says (`recover`). By then the reports of the lost ones to the metaserver have arrived,
     or never will: those who send them are gone.

   What is checked
   - Safety: the groups never serve the bucket at once, and clients always find what they wrote last. So no
     write is lost, and no deleted or flushed value comes back. Only a group that has the bucket can lose
     writes by a recovery, not one that was about to get it.
   - Epochs never go back (`become`).
   - Ends: no move gets stuck. When clients and operators stop and all old messages are lost, the steps that
     are left close every move, and one group owns the bucket. No step can be repeated for ever, so SPIN
     finds a stuck move as an "invalid end state".

   `make spec` looks at 43 million states with different bounds, in 3 minutes of processor time. With the
   bounds below there are 4.3 million. With 3 writes there are 28.6 million, which was checked once.
*/

#ifndef KEYS    /* how much happens */
#define KEYS    2
#define MOVES   2
#define WRITES  2
#define FLUSHES 1
#define CANCELS 1
#define LOSSES  0
#endif

#define max(a, b) ((a) > (b) -> (a) : (b))
#define row(key)  (1 << (key))
#define ALL_ROWS  (row(KEYS) - 1)

mtype = { NONE, OWNED, EXPORTING, FROZEN, GONE, IMPORTING };

typedef Group {
    mtype state = NONE;
    byte epoch;                 /* of the last move that changed the state */
    byte rows                   /* a bit per key: 1 if the key exists */
};
Group group[2];
byte written;                   /* the rows as clients know them */

/* What is true in S after each entry since _EXPORT. Replicas that are behind know only the earlier ones. */
typedef Applied {
    byte rows;
    byte changed;               /* the rows that this entry wrote */
    byte flushed;               /* the index of the last FLUSHALL */
    bit frozen
};
Applied applied[WRITES + FLUSHES + LOSSES + 3];
byte index;                     /* of the last entry */

/* The import record of the target. */
typedef Import {
    byte chunks;                /* accepted so far */
    bit copied;                 /* the first pass, which takes all rows, is complete */
    byte upto;                  /* changes up to this index of the source are here */
    byte pass_start;            /* the source's index when this pass began; 0: none is under way */
    byte cursor;                /* the next key of this pass */
    byte index;                 /* the highest index of the source that was seen */
    byte flushed;               /* the last FLUSHALL that was obeyed */
    bit frozen                  /* the source was frozen when this pass began */
};
Import import;

/* A page of the source's rows that a leader of T has pulled, and proposes as one chunk or several. */
typedef Page {
    byte number;                /* of the next chunk; 0: there is no page */
    byte cursor;                /* the first key of that chunk */
    bit whole;                  /* it has all the other keys too, otherwise only this one */
    byte pass_start;
    bit frozen;
    byte index;                 /* of the replica that answered */
    byte flushed;
    byte sent;                  /* the rows that are in the page */
    byte rows                   /* and whether they exist */
};
Page page[2];

/* The config table. */
bit owner;
byte version;                   /* only plans and recoveries are counted */
byte open;                      /* the epoch of the open move, or 0 */
byte recovered[2];              /* the version that has let a group go on from an earlier state */
bit cancelling[MOVES + LOSSES + 1];     /* by epoch: whether the move is to be cancelled */

/* What may still happen. */
byte plans = MOVES, writes = WRITES, flushes = FLUSHES, cancels = CANCELS, losses = LOSSES;
bit lost;                       /* a group that had the bucket has lost the end of its log */
bit calm;                       /* clients and operators have stopped, and old messages are lost */

#define serves(g)     (group[g].state == OWNED || group[g].state == EXPORTING)
#define is(g, s)      (group[g].state == s && group[g].epoch == epoch)
#define frozen(g)     (group[g].state == FROZEN)
#define is_older(g)   (group[g].epoch < epoch)
/* An older import that is still there was cancelled. */
#define may_import(g) (is_older(g) && (group[g].state == NONE || group[g].state == GONE || \
                                       group[g].state == IMPORTING))

inline become(g, s) {
    assert(group[g].epoch <= epoch);
    group[g].state = s;
    group[g].epoch = epoch
}

/* The source applies an entry, which writes the rows `wrote`. */
inline next_entry(g, wrote) {
    index++;
    applied[index].rows = group[g].rows;
    applied[index].changed = wrote;
    applied[index].flushed = applied[index - 1].flushed;
    applied[index].frozen = (group[g].state == FROZEN)
}

inline drop(p) {
    p.number = 0; p.cursor = 0; p.whole = 0; p.pass_start = 0; p.frozen = 0; p.index = 0; p.flushed = 0;
    p.sent = 0; p.rows = 0
}

/* An import begins or ends: what belonged to the last one has no meaning any longer. */
inline forget_import() {
    drop(page[0]); drop(page[1]);
    import.chunks = 0; import.copied = 0; import.upto = 0; import.pass_start = 0; import.cursor = 0;
    import.index = 0; import.flushed = 0; import.frozen = 0;
    do
    :: index > 0 ->
        applied[index].rows = 0; applied[index].changed = 0; applied[index].flushed = 0;
        applied[index].frozen = 0; index--
    :: else -> break
    od
}

/* ---- Clients ---- */

#define served (serves(0) || serves(1))

active proctype Clients() {
    byte g, key;
end:
    do
    :: atomic { writes > 0 && served ->         /* SET of a new key, or DEL */
        select(key : 0 .. KEYS - 1);
        g = serves(1);
        printf("group %d: write key %d\n", g, key);
        writes--;
        written = written ^ row(key);
        group[g].rows = group[g].rows ^ row(key);
        if
        :: group[g].state == EXPORTING -> next_entry(g, row(key))
        :: else
        fi;
        g = 0; key = 0
       }
    :: d_step { flushes > 0 && served ->
        g = serves(1);
        printf("group %d: FLUSHALL\n", g);
        flushes--;
        written = 0;
        group[g].rows = 0;
        if
        :: group[g].state == EXPORTING -> next_entry(g, 0); applied[index].flushed = index
        :: else
        fi;
        g = 0
       }
    od
}

/* ---- Copying ---- */

/* A pull names the highest index of S that T has seen, and replicas that are behind it do not answer.
   A pass that begins where the last one began would change nothing. */
#define lowest   max(import.index, (import.pass_start > 0 -> 1 : import.upto + 1))
#define may_pull (is(dst, IMPORTING) && lowest <= index)

inline pull(p) {
    select(i : lowest .. index);
    p.number = import.chunks + 1;
    p.cursor = import.cursor;
    p.pass_start = (import.pass_start > 0 -> import.pass_start : i);
    p.frozen = applied[i].frozen;
    p.index = i;
    p.flushed = applied[i].flushed;
    p.rows = applied[i].rows;
    if
    :: !import.copied -> p.sent = p.rows
    :: import.copied ->         /* FLUSHALL leaves no marks, and takes those that are there */
        for (j : max(import.upto, p.flushed) + 1 .. i) {
            p.sent = p.sent | applied[j].changed
        }
    :: import.copied -> p.sent = ALL_ROWS       /* late marks */
    fi;
    if
    :: p.whole = 1
    :: p.whole = 0
    fi;
    p.sent = p.sent & ~(row(import.cursor) - 1);
    p.rows = p.rows & p.sent;
    printf("pull: chunks from %d on, read at %d\n", p.number, i);
    i = 0; j = 0
}

#define until(p)    (p.whole -> KEYS : p.cursor + 1)
#define of_chunk(p) (p.sent & (p.whole -> ALL_ROWS : row(p.cursor)))

/* The next chunk of a page has been applied, or refused because its number is taken. */
inline next_chunk(p) {
    p.sent = p.sent & ~of_chunk(p);
    p.rows = p.rows & p.sent;
    p.number++;
    p.cursor = until(p);
    if
    :: p.cursor == KEYS -> drop(p)
    :: else
    fi
}

#define accepted(p) (p.number == import.chunks + 1 && p.cursor == import.cursor && \
                     p.index >= import.index)

/* _CHUNK and its rows. */
inline chunk(p, other) {
    printf("group %d: _CHUNK %d, keys %d to %d, read at %d, pass from %d\n",
        dst, p.number, p.cursor, until(p) - 1, p.index, p.pass_start);
    group[dst].rows = (p.flushed > import.flushed -> 0 : group[dst].rows);
    import.flushed = max(import.flushed, p.flushed);
    group[dst].rows = (group[dst].rows & ~of_chunk(p)) | (p.rows & of_chunk(p));
    import.chunks++;
    import.index = p.index;
    if
    :: import.pass_start == 0 -> import.pass_start = p.pass_start; import.frozen = p.frozen
    :: else                     /* only the first chunk says how the pass began */
    fi;
    import.cursor = until(p);
    if
    :: import.cursor == KEYS ->
        import.copied = 1; import.upto = import.pass_start; import.pass_start = 0; import.cursor = 0
    :: else
    fi;
    next_chunk(p);
    if
    :: other.number == import.chunks -> next_chunk(other)
    :: else
    fi
}

/* ---- A move: all commands that are applied because of it ---- */

proctype Move(byte epoch; bit src; bit dst) {
    /* What was true once. Old messages say so until they are lost; leaders say what is true now. */
    bit imported, activated, cancelled, resumed;
#define table_opens   (!calm || open == epoch)
#define table_closes  (open != epoch)
#define table_cancels (cancelling[epoch] && table_opens)
#define t_imports     ((imported && !calm) || is(dst, IMPORTING))
#define t_activated   ((activated && !calm) || is(dst, OWNED))
#define t_cancelled   ((cancelled && !calm) || is(dst, GONE))
#define s_resumed     ((resumed && !calm) || is(src, OWNED))
    byte i, j;
end:
    do
    /* The config table */
    :: d_step { open == epoch && !cancelling[epoch] && cancels > 0 ->
        cancelling[epoch] = 1; cancels--; printf("table: Cancel %d\n", epoch)
       }
    :: d_step { open == epoch && t_activated && (is(dst, OWNED) || recovered[dst] < epoch) ->
        owner = dst; open = 0; printf("table: Done %d\n", epoch)
       }
    :: d_step { open == epoch && cancelling[epoch] && s_resumed &&
                (is(src, OWNED) || recovered[src] < epoch) ->
        open = 0; printf("table: Cancelled %d\n", epoch)
       }

    /* The log of T */
    :: d_step { table_opens && may_import(dst) ->
        printf("group %d: _IMPORT %d\n", dst, epoch);
        become(dst, IMPORTING);
        group[dst].rows = 0;
        forget_import();
        imported = 1
       }
    :: atomic { may_pull && page[0].number == 0 -> pull(page[0]) }
    :: atomic { may_pull && page[0].number > 0 && page[1].number == 0 -> pull(page[1]) }
    :: d_step { is(dst, IMPORTING) && accepted(page[0]) -> chunk(page[0], page[1]) }
    :: d_step { is(dst, IMPORTING) && accepted(page[1]) -> chunk(page[1], page[0]) }
    :: d_step { is(dst, IMPORTING) && import.frozen && import.pass_start == 0 ->
        printf("group %d: _ACTIVATE %d\n", dst, epoch);
        become(dst, OWNED);
        forget_import();
        activated = 1
       }
    :: d_step { (table_cancels && may_import(dst)) ||
                ((table_cancels || table_closes) && is(dst, IMPORTING)) ->
        printf("group %d: _CANCEL %d\n", dst, epoch);
        become(dst, GONE);
        group[dst].rows = 0;
        forget_import();
        cancelled = 1
       }

    /* The log of S */
    :: d_step { t_imports && is_older(src) && group[src].state == OWNED ->
        printf("group %d: _EXPORT %d\n", src, epoch);
        become(src, EXPORTING);
        index = 0; next_entry(src, 0)
       }
    :: d_step { t_imports && is(src, EXPORTING) ->
        printf("group %d: _FREEZE %d\n", src, epoch);
        become(src, FROZEN);
        next_entry(src, 0)
       }
    :: d_step { (t_activated || table_closes) && is(src, FROZEN) ->
        printf("group %d: _RELEASE %d\n", src, epoch);
        become(src, GONE);
        group[src].rows = 0
       }
    :: d_step { (table_cancels && is_older(src) && group[src].state == OWNED) ||
                ((table_cancels || table_closes) && is(src, EXPORTING)) ||
                (t_cancelled && (is(src, FROZEN) || is(src, GONE))) ->
        printf("group %d: _RESUME %d\n", src, epoch);
        become(src, OWNED);
        resumed = 1
       }
    od
}

active proctype Metaserver() {
    group[0].state = OWNED;
end:
    do
    :: atomic { plans > 0 && open == 0 ->
        plans--; version++; open = version;
        printf("table: Plan %d from group %d\n", version, owner);
        run Move(version, owner, 1 - owner)
       }
    :: d_step { !calm ->
        calm = 1; plans = 0; writes = 0; flushes = 0; cancels = 0; losses = 0;
        drop(page[0]); drop(page[1])
       }
    od
}

/* ---- Recovery ---- */

#define has_it(g)  (serves(g) || (frozen(g) && !serves(1 - g)))

/* _RECOVER: what becomes of the bucket in a group that goes on from an earlier state. An open move is
   cancelled, unless the target serves the bucket. */
inline recover(g) {
    version++; recovered[g] = version;
    cancelling[open] = (open > 0);
    if
    :: open == 0 && owner == g ->       /* late commands of older moves are refused */
        group[g].state = OWNED; group[g].epoch = version
    :: open == 0 && owner != g ->
        group[g].state = GONE; group[g].epoch = version; group[g].rows = 0
    :: open > 0 && owner == g && (group[g].epoch != open || group[g].state == EXPORTING) ->
        group[g].state = FROZEN; group[g].epoch = open
    :: open > 0 && owner != g && (group[g].epoch != open || group[g].state != OWNED) ->
        group[g].state = GONE; group[g].epoch = open; group[g].rows = 0;
        forget_import()
    :: else
    fi
}

active proctype Losses() {
    byte g;
    Group left;                 /* the state of the replica that is left */
end:
    do
    :: losses > 0 ->
        atomic {
            select(g : 0 .. 1);
            left.state = group[g].state; left.epoch = group[g].epoch; left.rows = group[g].rows
        }
end_left:
        atomic { losses > 0 ->
            printf("group %d goes on from an earlier state\n", g);
            losses--;
            lost = lost || has_it(g);
            group[g].state = left.state; group[g].epoch = left.epoch; group[g].rows = left.rows;
            recover(g)
        }
    od
}

/* ---- What has to hold ---- */

active proctype Safety() {
end:
    do
    :: serves(0) && serves(1) -> assert(false)
    :: serves(0) && group[0].rows != written && !lost -> assert(false)
    :: serves(1) && group[1].rows != written && !lost -> assert(false)
    od
}

active proctype Ends() {
    calm && open == 0 && group[owner].state == OWNED &&
    (group[1 - owner].state == NONE || group[1 - owner].state == GONE)
}

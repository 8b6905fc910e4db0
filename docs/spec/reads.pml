/* How a front confirms its own reads as a witness: a model for SPIN. `make spec` checks that such a read is never
   stale. ../internals/relay.md describes the rule, ../internals/testing.md how to run the checks.

   What happens in the model
   - Replicas campaign, vote and lead, even those that are no voters. A vote is given only in a durable term, and a restart forgets any other term.
     Logs are taken for granted: a leader has all committed entries, but knows that only after its first commit.
   - With CHANGES, the learner 3 replaces the voter 2, through a joint configuration. Each replica applies these two
     changes in its own time. None is elected while it is two changes behind, as the voters' logs ensure.
   - A replica may lose its disk, and then never comes back under its id.
   - One read is requested. At any later time, any replica looks at its term. At any time after that, any replica
     gets the read with this witness, whatever has become of the witness meanwhile.

   What is checked
   - A leader that accepts the witness knows of every entry that was committed before the read was requested.
*/

#ifndef REPLICAS    /* how much happens */
#define REPLICAS 3
#define CHANGES  0  /* 1 needs four replicas */
#define TERMS    2
#define FAULTS   1  /* restarts and lost disks */
#endif

/* Sets of replicas have a bit for each. */
#define only(r)   (1 << (r))
#define size(set) (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1) + ((set) >> 4 & 1))
#define FIRST     (CHANGES -> 7 : only(REPLICAS) - 1)
#define LAST      11

/* A configuration is the number of changes before it: 1 is the joint one. */
#define incoming(conf)         ((conf) == 0 -> FIRST : LAST)
#define outgoing(conf)         ((conf) == 2 -> LAST : FIRST)
#define is_majority(set, half) (2 * size((set) & (half)) > size(half))
#define is_quorum(set, conf)   (is_majority(set, incoming(conf)) && is_majority(set, outgoing(conf)))

typedef Replica {
    byte term, durable_term;
    bit has_voted;              /* in its durable term */
    byte votes;                 /* of its campaign; 0: it has none */
    bit leads;
    bit has_committed;          /* an entry of its own term */
    byte conf;                  /* the last one that it has applied; only kept while it campaigns or leads */
    bit is_lost
};

Replica replica[REPLICAS];
byte faults = FAULTS;
byte committed_conf;
byte term_of_change[2];         /* a replica learns of its commit only from a leader of this or a later term */

/* A leader knows of all entries that were committed in its own and in earlier terms, once it has committed one
   itself. So the model only keeps the last term with a commit. */
byte committed_term;

mtype = { NOT_REQUESTED, REQUESTED, WITNESSED };
mtype read = NOT_REQUESTED;
byte needed_term;               /* `committed_term` when the read was requested */
byte witness, witness_term;

inline choose(r) {
    if
    :: r = 0
    :: r = 1
    :: r = 2
    :: REPLICAS > 3 -> r = 3
    :: REPLICAS > 4 -> r = 4
    fi
}

#define me    replica[a]
#define other replica[b]

inline sync() {
    me.durable_term = me.term;
    me.has_voted = 0
}

inline follow(new_term) {
    me.term = new_term;
    me.votes = 0;
    me.leads = 0;
    me.has_committed = 0;
    me.conf = 0
}

/* Replica a hears from replica b. Without a fault to come, it makes no difference when a term becomes durable. */
inline hear() {
    if
    :: other.term > me.term ->
        follow(other.term);
        if
        :: !faults -> sync()
        :: else
        fi
    :: other.votes && other.term == me.term && me.durable_term == me.term && !me.has_voted ->
        me.has_voted = 1;
        other.votes = other.votes | only(a)
    :: else
    fi
}

/* The replicas that would acknowledge an entry of replica a. */
#define acknowledges(r) ((r) < REPLICAS && replica[(r) % REPLICAS].durable_term == me.term \
                         && replica[(r) % REPLICAS].term == me.term && !replica[(r) % REPLICAS].is_lost)
#define followers       (acknowledges(0) | acknowledges(1) << 1 | acknowledges(2) << 2 \
                         | acknowledges(3) << 3 | acknowledges(4) << 4)

/* A step of replica a. */
inline step() {
    if
    :: me.term < TERMS ->
        follow(me.term + 1);
        sync();
        me.has_voted = 1;
        me.votes = only(a)
    :: true ->
        choose(b);
        hear()
    :: me.durable_term < me.term -> sync()
    :: me.votes && is_quorum(me.votes, me.conf) && me.conf + 1 >= committed_conf ->
        me.votes = 0;
        me.leads = 1
    :: me.leads && is_quorum(followers, me.conf) ->
        me.has_committed = 1;
        committed_term = (me.term > committed_term -> me.term : committed_term);
        if
        :: CHANGES && me.conf == committed_conf && committed_conf < 2 ->
            term_of_change[committed_conf] = me.term;
            committed_conf++
        :: true
        fi
    :: (me.votes || me.leads) && me.conf < committed_conf && me.term >= term_of_change[me.conf] -> me.conf++
    :: faults ->
        faults--;
        follow(me.durable_term)
    :: faults ->
        faults--;
        follow(0);
        me.is_lost = 1
    :: read == REQUESTED ->
        read = WITNESSED;
        witness = a;
        witness_term = (me.durable_term == me.term -> me.term : 0)
    :: read == WITNESSED && me.leads && me.has_committed && witness_term == me.term &&
            is_quorum(only(a) | only(witness), me.conf) ->
        assert(me.has_committed && me.term >= needed_term)
    fi
}

active proctype Cluster() {
    byte a, b;
end:
    do
    :: atomic {
        read == NOT_REQUESTED ->
        read = REQUESTED;
        needed_term = committed_term
    }
    :: atomic {
        choose(a);
        if
        :: !me.is_lost -> step()
        :: else
        fi;
        a = 0;
        b = 0
    }
    od
}

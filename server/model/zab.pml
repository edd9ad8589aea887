/*
 * A model of the rules that Quorate adds to Zab: witnesses, new voters, rejoining after a loss of data, outdated member
 * lists, and early commit. It uses the terms of server/core/src/election/eligibility.rs.
 * docs/internals/safety.md argues for them and states the bounds. `check` lists the cases.
 *
 * The election is left out: any voter may stand at any time, with any epoch above its own promise. There are no
 * connections either. A server may act on anything that a leader has ever sent, and a leader on any reply that it has
 * ever got, however late. That includes all delays, reconnects and crashes.
 *
 * A term is one attempt to lead. A history is a set of bits: for each term, one for NEWLEADER and one for each of its two
 * transactions. The invariants are in `decide` and `check_new_voters`.
 *
 * Each rule has a mutation, BUG_NAME, with which an invariant must fail.
 */

/* The servers that are voters in both lists of members, or only in the old or the new one. */
#ifndef ONLY_OLD
#define ONLY_OLD 0
#endif
#ifndef ONLY_NEW
#define ONLY_NEW 0
#endif
#define SERVERS (BOTH + ONLY_OLD + ONLY_NEW)

/* The bounds: at most 3 terms and 3 transactions. LOSSES servers may lose data, any number of times. */
#ifndef TERMS
#define TERMS 3
#endif
#ifndef TXNS
#define TXNS 2
#endif
#ifndef LOSSES
#define LOSSES 0
#endif

/* A server is one integer, so that sorting the array removes symmetric states. Each field is an offset and a mask. */
#define IS_OLD 0, 1
#define IS_NEW 1, 1
#define PROMISED 2, 3
/* The history ends with LEN transactions of TERM. Term 0 is the empty history. */
#define TERM 4, 3
#define LEN 6, 3
#define LEADS 8, 3
/* LOST lasts until the server is a witness again, and HAS_LOST for ever. */
#define LOST 10, 1
#define HAS_LOST 11, 1
/* The terms and transactions that had begun before the loss, and so before any connection of this process. */
#define TERMS_BEFORE 12, 3
#define TXNS_BEFORE 14, 3
/* The transactions that the first leader has offered to this server id. */
#define OFFERED 16, 3
/* The reply that the leader of a term remembers. */
#define REPLY(term) (15 + 3 * (term)), 7

#define GET_BITS(id, offset, mask) ((server[id] >> (offset)) & (mask))
#define SET_BITS(id, offset, mask, value) server[id] = server[id] & ~((mask) << (offset)) | (value) << (offset)
#define GET(id, field) GET_BITS(id, field)
#define SET(id, field, value) SET_BITS(id, field, value)

/* Replies. ACKED + n acknowledges NEWLEADER and n transactions. */
#define PROMISE_AFTER_LOSS 1
#define PROMISE 2
#define ACKED 3

/* Phases. */
#define DISCOVERY 1
#define SYNCHRONIZATION 2
#define BROADCAST 3

/* The lists of which a leader needs a quorum. */
#define OLD 1
#define NEW 2
#define JOINT 3

int server[SERVERS];

byte epoch[4], phase[4], lists[4], proposed[4], committed[4];
/* The history with which each leader began, and its rank in the comparison of histories. */
short base[4];
byte base_rank[4];
/* The voters in the timeline that each leader writes, and in the one that it found: those that are in all these lists. */
byte recorded[4], previous[4];
/* The position of each transaction among all that were proposed, at 2 * term + its position in the term. */
byte serial[9];

byte terms, txns, losses;
short reconfig, decided;

/* The server and the term of the current step. */
byte s, t;
hidden int i, j, swapped, old_count, new_count, holds, history;

#define NEWLEADER_BIT(term) (1 << 3 * ((term) - 1))
#define HISTORY(term, len) ((term) == 0 -> 0 : base[term] | NEWLEADER_BIT(term) * ((2 << (len)) - 1))
#define RANK(id) (4 * epoch[GET(id, TERM)] + GET(id, LEN))
#define IS_VOTER(id, list) (server[id] & (list))
#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define MAX(a, b) ((a) > (b) -> (a) : (b))

/* Counts the voters `i` of each list for which `condition` holds. The three macros below judge that set. */
#define count(condition) \
    old_count = 0; \
    new_count = 0; \
    for (i : 0 .. SERVERS - 1) { \
        holds = ((condition) -> 1 : 0); \
        old_count = old_count + holds * GET(i, IS_OLD); \
        new_count = new_count + holds * GET(i, IS_NEW) \
    }

#define choose(variable, low, high) variable = low; do :: variable < high -> variable++ :: break od; skip

#define OLD_SIZE (BOTH + ONLY_OLD)
#define NEW_SIZE (BOTH + ONLY_NEW)
#define IN_EACH_LIST(old, new) ((!(lists[t] & OLD) || (old)) && (!(lists[t] & NEW) || (new)))
#define IS_QUORUM IN_EACH_LIST(2 * old_count > OLD_SIZE, 2 * new_count > NEW_SIZE)
#define OVERLAPS_EVERY_QUORUM IN_EACH_LIST(2 * old_count >= OLD_SIZE, 2 * new_count >= NEW_SIZE)
#define ARE_ALL_VOTERS IN_EACH_LIST(old_count == OLD_SIZE, new_count == NEW_SIZE)

/* Of two committed histories, one is a prefix of the other. */
#define decide(term, len) \
    history = HISTORY(term, len); \
    assert((history & decided) == history || (history & decided) == decided); \
    decided = decided | history

inline stand(new_epoch, new_lists) {
    terms++;
    t = terms;
    epoch[t] = new_epoch;
    phase[t] = DISCOVERY;
    lists[t] = new_lists;
    previous[t] = recorded[GET(s, TERM)];
    /* local/terms.rs: an attempt to lead adds no voter to the timeline. */
    recorded[t] = previous[t] | (lists[t] == JOINT -> OLD : lists[t]);
#ifdef BUG_FAILED_ATTEMPT_RECORDS_VOTER
    recorded[t] = lists[t];
#endif
    base[t] = HISTORY(GET(s, TERM), GET(s, LEN));
    base_rank[t] = RANK(s);
    SET(s, PROMISED, epoch[t]);
    SET(s, LEADS, t);
    SET(s, REPLY(t), (GET(s, LOST) -> PROMISE_AFTER_LOSS : PROMISE))
}

#ifdef BUG_LATE_SERVER_PRECEDES_EPOCH
#define PRECEDES_EPOCH true
#else
#define PRECEDES_EPOCH (GET(s, TERMS_BEFORE) < t)
#endif

#ifdef BUG_IGNORES_HISTORY
#define IS_NOT_AHEAD true
#else
#define IS_NOT_AHEAD (RANK(s) <= base_rank[t])
#endif

/* zab/leader/discovery.rs */
inline promise() {
    SET(s, PROMISED, epoch[t]);
    SET(s, LEADS, 0);
    if
    :: phase[t] == DISCOVERY && GET(s, LOST) && PRECEDES_EPOCH -> SET(s, REPLY(t), PROMISE_AFTER_LOSS)
    :: phase[t] == DISCOVERY && !GET(s, LOST) && IS_NOT_AHEAD -> SET(s, REPLY(t), PROMISE)
    :: else
    fi
}

#define IS_RECORDED(id, record) ((server[id] & (record)) == (record))
#ifdef BUG_FORMER_VOTER_COMPLETES_QUORUM
#define IS_NEW_VOTER(id) true
#else
#define IS_NEW_VOTER(id) (!IS_RECORDED(id, previous[t]))
#endif

/* election/eligibility.rs: is_conclusive */
inline end_discovery() {
    count(GET(i, REPLY(t)) == PROMISE || GET(i, REPLY(t)) == PROMISE_AFTER_LOSS && IS_NEW_VOTER(i));
    j = IS_QUORUM;
#ifndef BUG_WITNESSES_NEED_NOT_OVERLAP
    count(GET(i, REPLY(t)) == PROMISE);
    j = j && OVERLAPS_EVERY_QUORUM;
#endif
    count(GET(i, REPLY(t)));
#ifdef BUG_QUORUM_STANDS_FOR_ALL_VOTERS
    j = j || IS_QUORUM;
#endif
    if
    :: j || ARE_ALL_VOTERS ->
        phase[t] = SYNCHRONIZATION;
        for (i : 0 .. SERVERS - 1) { SET(i, REPLY(t), 0) }
    :: else
    fi
}

/* zab/leader/timeline.rs: Leading::update_timeline. It may never happen, as on a server that misses the update. */
inline record_voters() {
    count(IS_RECORDED(i, recorded[t]) || GET(i, TERM) == t);
    recorded[t] = (ARE_ALL_VOTERS -> lists[t] : recorded[t])
}

/* No timeline has a voter that never had data. Otherwise a failed attempt has taken its right to complete a quorum. */
inline check_new_voters() {
    for (i : 0 .. SERVERS - 1) {
        for (j : 0 .. SERVERS - 1) {
            assert(!GET(i, LOST) || GET(i, HAS_LOST) || GET(j, LOST) || !IS_RECORDED(i, recorded[GET(j, TERM)]))
        }
    }
    skip
}

/* election/eligibility.rs: are_witnesses_represented, and the barrier of zab/leader/witnesses.rs.
 * Sets j if the server s may begin the epoch. */
inline admit() {
    count(GET(i, REPLY(t)) >= ACKED);
    j = OVERLAPS_EVERY_QUORUM;
    count(GET(i, REPLY(t)) >= ACKED || GET(i, LOST));
    j = PRECEDES_EPOCH && (j || ARE_ALL_VOTERS || phase[t] == BROADCAST);
    j = j || !GET(s, LOST) || committed[t] > 0 && serial[2 * t + committed[t]] > GET(s, TXNS_BEFORE);
#ifdef BUG_NO_BARRIER
    j = j || phase[t] == BROADCAST;
#endif
#ifdef BUG_BEGINS_BEFORE_WITNESSES
    j = j || PRECEDES_EPOCH;
#endif
}

#ifdef BUG_RECONNECT_TRUNCATES_OFFER
#define KEPT committed[t]
#else
#define KEPT (t == 1 -> MAX(committed[t], GET(s, OFFERED)) : committed[t])
#endif

/* The leader may truncate all that it has neither committed nor offered, and forgets the earlier acknowledgements. */
inline synchronize() {
    admit();
    if
    :: j ->
        SET(s, TERM, t);
        SET(s, LEN, KEPT);
        SET(s, REPLY(t), ACKED + GET(s, LEN));
        SET(s, LOST, 0);
        SET(s, TERMS_BEFORE, 0);
        SET(s, TXNS_BEFORE, 0)
    :: else
    fi
}

/* A leader that the new list lacks gives up its role. */
inline activate_new_list() {
    lists[t] = NEW;
    SET(s, LEADS, (GET(s, IS_NEW) -> t : 0))
}

inline establish() {
    count(GET(i, REPLY(t)) >= ACKED);
    if
    :: IS_QUORUM ->
        phase[t] = BROADCAST;
        decide(t, 0);
        if
        :: lists[t] == JOINT -> activate_new_list()
        :: else
        fi
    :: else
    fi
}

inline propose() {
    txns++;
    proposed[t]++;
    serial[2 * t + proposed[t]] = txns
}

inline commit() {
    count(GET(i, REPLY(t)) > ACKED + committed[t]);
    if
    :: IS_QUORUM ->
        committed[t]++;
        decide(t, committed[t]);
        if
        :: lists[t] == JOINT && (history & reconfig) -> activate_new_list()
        :: else
        fi
    :: else
    fi
}

/* zab/leader/early_commit.rs */
inline offer() {
    for (j : 0 .. SERVERS - 1) {
        count(i == s || i == j);
#ifdef BUG_OFFERS_DURING_RECONFIG
        new_count = (lists[t] == JOINT -> NEW_SIZE : new_count);
#else
        old_count = (lists[t] == JOINT -> 0 : old_count);
#endif
        if
#ifdef BUG_OFFERS_BEFORE_FLUSH
        :: GET(j, LEADS) == t && IS_QUORUM -> SET(s, OFFERED, proposed[t])
#else
        :: GET(j, LEADS) == t && IS_QUORUM -> SET(s, OFFERED, GET(j, LEN))
#endif
        :: else
        fi
    }
}

/* The server forgets any promise after the epoch of its history. */
inline lose_promise() {
    losses = losses + 1 - GET(s, HAS_LOST);
    SET(s, HAS_LOST, 1);
    SET(s, PROMISED, epoch[GET(s, TERM)]);
    SET(s, LEADS, 0);
#ifndef BUG_EMPTY_VOTER_IS_WITNESS
    SET(s, LOST, 1);
    SET(s, TERMS_BEFORE, terms);
    SET(s, TXNS_BEFORE, txns);
#endif
}

/* Clears what can no longer matter, and sorts the servers, so that equivalent states are equal. */
inline normalize() {
    for (t : 1 .. terms) {
        holds = 0;
        for (i : 0 .. SERVERS - 1) { holds = holds || GET(i, LEADS) == t }
        for (i : 0 .. SERVERS - 1) {
            j = holds && (phase[t] < BROADCAST || GET(i, REPLY(t)) > ACKED + committed[t]);
            SET(i, REPLY(t), j * GET(i, REPLY(t)))
        }
        j = holds && phase[t] == DISCOVERY;
        base_rank[t] = j * base_rank[t];
        previous[t] = j * previous[t];
        j = holds || phase[t] > DISCOVERY;
        base[t] = j * base[t];
        lists[t] = j * lists[t];
        recorded[t] = j * recorded[t]
    }
    for (i : 1 .. SERVERS - 1) {
        j = i;
        do
        :: j > 0 && server[j - 1] > server[j] ->
            swapped = server[j];
            server[j] = server[j - 1];
            server[j - 1] = swapped;
            j--
        :: else -> break
        od
    }
    s = 0;
    t = 0
}

/* The old list serves in epoch 1, without a leader so far. The added servers are empty. */
inline found() {
    terms = 1;
    epoch[1] = 1;
    phase[1] = BROADCAST;
    lists[1] = OLD;
    recorded[1] = OLD;
    decided = NEWLEADER_BIT(1);
    for (i : 0 .. SERVERS - 1) {
        SET(i, IS_NEW, (i >= ONLY_OLD -> 1 : 0));
        if
        :: i < OLD_SIZE -> SET(i, IS_OLD, 1); SET(i, PROMISED, 1); SET(i, TERM, 1); SET(i, REPLY(1), ACKED)
        :: else -> SET(i, LOST, 1); SET(i, TERMS_BEFORE, 1)
        fi
    }
    skip
}

/* With STATIC_CHANGE, each start may find either list in zoo.cfg. Otherwise the files have the new list only after its
 * commit, even if the history lacks it, and may have the old one at any start, because they are generated. A
 * reconfiguration in the data then needs its quorum too (db/stored_members.rs). */
#define HAS_RECONFIG (HISTORY(GET(s, TERM), GET(s, LEN)) & reconfig)
#if defined(STATIC_CHANGE)
#define MAY_USE(list) (list != JOINT)
#elif defined(BUG_STALE_LIST_WINS)
#define MAY_USE(list) (list == OLD || (list == NEW -> decided & reconfig : HAS_RECONFIG))
#else
#define MAY_USE(list) (list == NEW -> decided & reconfig : (list == JOINT) == (HAS_RECONFIG != 0))
#endif

#ifdef BUG_RECONFIG_IGNORES_OLD_LIST
#define WHILE_PROPOSED NEW
#else
#define WHILE_PROPOSED JOINT
#endif

#define FOLLOWS (GET(s, PROMISED) == epoch[t] && GET(s, TERM) == t && !GET(s, LOST))
#define LEADS_IN(wanted) (GET(s, LEADS) == t && phase[t] == wanted)

active proctype ensemble() {
    byte next_epoch, next_lists;
    atomic {
        d_step { found() }
        choose(s, 0, OLD_SIZE - 1);
        d_step { SET(s, LEADS, 1); normalize() }
    }
    do
    :: atomic {
        choose(s, 0, SERVERS - 1);
        choose(t, 1, terms);
        if
        :: t == 1 && terms < TERMS && GET(s, PROMISED) < TERMS ->
            choose(next_epoch, GET(s, PROMISED) + 1, TERMS);
            choose(next_lists, OLD, JOINT);
            d_step {
                if
                :: MAY_USE(next_lists) && IS_VOTER(s, next_lists) -> stand(next_epoch, next_lists)
                :: else
                fi;
                next_epoch = 0;
                next_lists = 0
            }
        :: GET(s, PROMISED) < epoch[t] -> d_step { promise() }
        :: LEADS_IN(DISCOVERY) -> d_step { end_discovery(); skip }
        :: phase[t] > DISCOVERY && GET(s, PROMISED) == epoch[t] && !GET(s, LEADS) -> d_step { synchronize() }
        :: LEADS_IN(SYNCHRONIZATION) && !FOLLOWS -> d_step { synchronize() }
        :: LEADS_IN(SYNCHRONIZATION) && FOLLOWS -> d_step { establish() }
        :: LEADS_IN(BROADCAST) && txns < TXNS && proposed[t] < 2 -> d_step { propose() }
        :: FOLLOWS && GET(s, LEN) < proposed[t] ->
            d_step { SET(s, LEN, GET(s, LEN) + 1); SET(s, REPLY(t), ACKED + GET(s, LEN)) }
        :: LEADS_IN(BROADCAST) && committed[t] < proposed[t] -> d_step { commit() }
#ifdef STATIC_CHANGE
        :: LEADS_IN(BROADCAST) && recorded[t] != lists[t] -> d_step { record_voters() }
#endif
#ifdef RECONFIG
        :: LEADS_IN(BROADCAST) && t == 1 && txns < TXNS && proposed[t] < 2 && !reconfig ->
            d_step { propose(); reconfig = NEWLEADER_BIT(t) << proposed[t]; lists[t] = WHILE_PROPOSED }
#endif
#ifdef EARLY_COMMIT
        :: t == 1 && FOLLOWS && !GET(s, LEADS) -> d_step { offer(); skip }
        :: t == 1 && FOLLOWS -> d_step { decide(t, MIN(GET(s, LEN), GET(s, OFFERED))) }
#endif
        :: t == 1 && (losses < LOSSES || GET(s, HAS_LOST)) ->
            if
            :: d_step { SET(s, TERM, 0); SET(s, LEN, 0); lose_promise() }
            :: d_step { lose_promise() }
            fi
        :: else
        fi;
        d_step { normalize(); check_new_voters() }
    }
    od
}

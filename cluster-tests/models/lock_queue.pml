/*
The queue of a lock, and its handover.

Clients 1 and 2 use the queue, and client 3 acquires the key as Consul's clients do. The log is assumed to be correct,
so each command is one step. A node's replica can lag behind it. A client can give up on a request, as it does after
a lost response, a crash or a leader change, and that request can go on proposing commands. Sessions expire and
deadlines pass at any time, with two assumptions: a client stops using an expired session before the lock-delay ends,
and needsNoClaim stops being true before its waiter stops being fresh. The key can be deleted at any time, except
under client 3. Like the Go client, a client that has given up on a request ends its session before it relies on a
false, and does not lock again with a session whose release it has given up on. A pause of locks can begin and end
at any time. Client 1 can also give up on a request that creates its session, which is otherwise two steps in a row.
That request is assumed to arrive while the result of an early Unlock is stored, or never.

Bounds: 1 lock and 3 clients. The numbers of requests, sessions and handovers are unlimited.

code: fsm/lock_queue.go lock sessionRefusal lockOrWait startsFresh joinRefusal hasLeft tryLock unlock withdraw advance handOver grant claim holderChanged reservedForQueue
code: fsm/lock_queue_records.go add first leaveQueues
code: fsm/lock.go acquire destroySession revokeLock mustWait
code: fsm/lock_pause.go pauseLeft pauseChanged
code: fsm/lock_deleted.go protectHolder releaseDeleted revokeRetained
code: client/lock.go lockWithNewSession abandon unlock
code: client/lock_begin.go begin settleCreation
code: node/internal/request/gate_unlock.go rememberIfEarly
code: http/session_queue_wait.go attempt propose abandon needsNoClaim

variant: NO_CLAIM breaks one_holder
variant: NO_LOCK_DELAY breaks one_holder
variant: NO_WITHDRAWAL breaks false_means_not_held
variant: OLD_EDGE_TRUSTED breaks false_means_not_held
variant: REJOINS_AT_ONCE breaks one_holder
variant: NOT_RESERVED breaks served_in_order
variant: NO_DEADLINE breaks queue_can_move
variant: HANDOVER_IN_PAUSE breaks pause_holds
variant: NOT_RETAINED breaks one_holder
variant: NO_EARLY_UNLOCK breaks false_means_not_held
variant: SESSION_KEPT_AFTER_FALSE breaks false_means_not_held
variant: SESSION_KEPT_AFTER_RELEASE breaks one_holder
*/
#include "check.h"

property(one_holder);           /* at most one client believes that it holds the lock */
property(false_means_not_held); /* after false, a session gets at most a turn that it would have to claim */
property(served_in_order);      /* no session overtakes a waiter, except in an open turn */
property(pause_holds);          /* no session gets the lock or a turn during a pause */
property(queue_can_move);       /* a free lock with waiters has a deadline, at which the leader advances it */

mtype = { absent, held, free, open, unclaimed, idle, sleeping, retrying, withdrawing, granted, holding, refused, closing };

/* The replicated state. A ticket is reduced to its rank, and delay names the client that caused a lock-delay. */
byte holder, retainer, delay, ticket[4];
mtype phase = absent;
bool paused, expired[4], waiting[4], fresh[4];
#define ahead(a, b) (a != b && waiting[a] && (!ticket[b] || ticket[a] < ticket[b]))
#define first       (waiting[1] && !ahead(2, 1) -> 1 : (waiting[2] -> 2 : 0))
#define holds(s)    (holder == s && phase != unclaimed || retainer == s)
#define blocked     (paused || delay || retainer)

/* Each client, and the node that serves its request. */
#define me _pid
mtype client[4] = idle;
bool turn[4];      /* the session has had its turn since the request's command, so the replica may show that */
bool noClaim[4];   /* Result.Queued && needsNoClaim */
bool wasFresh[4];  /* lockWaiter.fresh */
bool abandoned[4]; /* the client has given up on a request of this session */
bool releasing[4]; /* likewise, for a release that keeps the session */
bool creating[4];  /* likewise, for the request that creates the session, which has yet to be applied */
#define toldFalse (abandoned[me] && !SESSION_KEPT_AFTER_FALSE -> idle : refused)

inline dropTicket(s) {
	ticket[s] = 0; waiting[s] = false; fresh[s] = false;
	if
	:: s != 3 && ticket[3 - s] -> ticket[3 - s] = 1
	:: else
	fi
}

inline setHolder(s) {
	check(pause_holds, !paused);
	check(served_in_order, s == 3 && phase == open || !ahead(1, s) && !ahead(2, s));
	holder = s; turn[holder] = (client[holder] == sleeping)
}

inline holderChanged() { phase = (phase == absent || NO_DEADLINE && phase == held -> phase : free) }

inline handOver() {
	if
	:: !first -> phase = absent
	:: first && retainer && !paused -> phase = held
	:: first && (delay || paused) -> phase = free
	:: first && !blocked && phase != open -> phase = open
	:: first && (!blocked || HANDOVER_IN_PAUSE && !delay && !retainer) -> /* grant */
		setHolder(first);
		if
		:: fresh[holder] -> dropTicket(holder); phase = held
		:: else -> waiting[holder] = false; phase = unclaimed
		fi
	fi
}

inline lock(wait, attended) { /* during a pause it fails, as does a request that is given up */
	if
	:: holder == me && phase == unclaimed -> reachable(true, "a waiter claims the lock"); dropTicket(me); phase = held
	:: retainer == me -> reachable(first, "a holder locks its deleted key again"); holder = me; retainer = 0
	:: !holder && !first && !blocked -> setHolder(me); dropTicket(me); phase = absent
	:: holder != me && retainer != me && (holder || first || blocked) && wait && !waiting[me] ->
		reachable(ticket[me] == 1 && waiting[3 - me], "a waiter gets its old place back");
		ticket[me] = (ticket[me] -> ticket[me] : ticket[3 - me] + 1); waiting[me] = true; fresh[me] = attended;
		phase = (phase == absent || phase == held -> (holder -> held : free) : phase)
	:: else
	fi
}

inline withdrawIfFresh() { waiting[me] = waiting[me] && !fresh[me]; fresh[me] = false }

/* leave takes the session out of the queue, and releases its lock if the condition is true. */
inline leave(releases) {
	dropTicket(me);
	if
	:: holder == me && (releases) -> holder = 0; holderChanged()
	:: retainer == me && (releases) -> retainer = 0; holderChanged()
	:: else
	fi
}

#define become(state) client[me] = state; turn[me] = false; noClaim[me] = false; wasFresh[me] = false
#define hasLeft       (!ticket[me] && holder != me && retainer != me)
#define ready         (client[me] == idle || client[me] == refused)

active proctype leader() {
end:	do
	:: atomic { phase != absent && phase != held -> /* advance */
		reachable(phase == unclaimed && first, "a waiter misses its turn");
		holder = (phase == unclaimed -> 0 : holder);
		if
		:: holder -> phase = held
		:: else -> handOver()
		fi }
	:: d_step { reachable(paused && first && !holder, "a pause holds up the queue"); paused = !paused }
	:: d_step { delay && !expired[delay] -> reachable(first, "a lock-delay holds up the queue"); delay = 0 }
	:: d_step { holder && holder != 3 -> /* the key is deleted */
		retainer = (phase == unclaimed || NOT_RETAINED -> 0 : holder); holder = 0; holderChanged() }
	:: d_step { /* this step is possible in every state */
		check(one_holder, (client[1] == holding) + (client[2] == holding) + (client[3] == holding) <= 1);
		check(false_means_not_held, !(holds(1) && client[1] == refused) && !(holds(2) && client[2] == refused));
		check(queue_can_move, holder || retainer || !first || phase == free || phase == open) }
	od
}

active [3] proctype session() {
end:	do
	/* attempt proposes Lock, sleeps, reads the replica, and decides. */
	:: d_step { client[me] == retrying && hasLeft -> reachable(!expired[me], "a waiter has left during its request"); become(toldFalse) }
	:: d_step { me != 3 && !expired[me] && !paused && (ready || client[me] == retrying && !hasLeft) ->
		noClaim[me] = !waiting[me]; lock(true, true);
		if
		:: holder == me -> become(granted)
		:: else -> client[me] = sleeping; wasFresh[me] = fresh[me]
		fi }
	:: atomic { client[me] == sleeping ->
		if
		:: turn[me] && (noClaim[me] || NO_CLAIM) -> reachable(true, "a handover needs no claim"); become(granted)
		:: turn[me] || wasFresh[me] -> become(retrying)
		:: wasFresh[me] -> become(withdrawing)
		:: !wasFresh[me] || NO_WITHDRAWAL -> become(toldFalse)
		fi }
	:: d_step { client[me] == sleeping || client[me] == retrying -> leave(phase == unclaimed) } /* deleteWaiter */
	:: d_step { client[me] == sleeping || client[me] == retrying -> become(withdrawing) }      /* the request fails */
	:: d_step { client[me] == withdrawing ->
		reachable(holds(me), "a handover overtakes a withdrawal");
		withdrawIfFresh(); client[me] = (holds(me) -> granted : toldFalse) }
	:: d_step { me != 3 && !expired[me] && ready && !paused -> lock(false, false); client[me] = (holder == me -> granted : toldFalse) }
	:: d_step { me != 3 && !expired[me] && ready && !paused -> /* an older edge never withdraws its waiter */
		lock(true, OLD_EDGE_TRUSTED); client[me] = (holder == me -> granted : toldFalse) }
	:: d_step { me == 3 && !expired[me] && ready && !holder && !blocked && (!first || phase == open || NOT_RESERVED) ->
		reachable(first, "a client of Consul uses an open turn");
		setHolder(me); holderChanged(); client[me] = granted }
	:: d_step { client[me] == granted -> client[me] = holding } /* the response arrives */
	:: d_step { fresh[me] -> fresh[me] = false; noClaim[me] = false }

	/* The client gives up on a request, which goes on without it. */
	:: d_step { me != 3 && client[me] != holding && client[me] != closing -> become(idle); abandoned[me] = true }
	:: d_step { abandoned[me] && !expired[me] && !paused -> lock(true, true) }
	:: d_step { abandoned[me] && !expired[me] && !paused && (!noClaim[me] || REJOINS_AT_ONCE) -> lock(true, false) } /* joinRefusal */
	:: d_step { abandoned[me] -> withdrawIfFresh() }
	:: d_step { abandoned[me] -> leave(phase == unclaimed) }
	:: d_step { client[me] == holding -> releasing[me] = true; client[me] = (SESSION_KEPT_AFTER_RELEASE -> idle : closing) }
	:: d_step { releasing[me] -> leave(true) }
	:: d_step { me == 1 && expired[me] -> become(idle); abandoned[me] = true; releasing[me] = false; creating[me] = true }
	:: d_step { creating[me] && !paused ->
		creating[me] = false; expired[me] = false; lock(false, false); reachable(holder == me, "a delayed request creates the holder") }
	:: d_step { abandoned[me] && client[me] == idle -> /* abandon */
		leave(true); expired[me] = true; creating[me] = creating[me] && NO_EARLY_UNLOCK; client[me] = refused }

	/* The client releases the lock or leaves the queue, and either keeps its session or proposes Unlock. */
	:: d_step { ready || client[me] == holding -> client[me] = idle; leave(true) }
	:: atomic { me != 3 && holder == me && (ready || client[me] == holding) ->
		client[me] = idle; holder = 0; dropTicket(me); expired[me] = true; handOver() }

	/* The session expires. Later the client notices that, and creates another. */
	:: d_step { !expired[me] -> expired[me] = true; delay = (holds(me) && !NO_LOCK_DELAY -> me : delay); leave(true) }
	:: d_step { expired[me] && !creating[me] -> become(idle); expired[me] = false; abandoned[me] = false; releasing[me] = false }
	od
}

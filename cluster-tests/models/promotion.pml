/*
Site promotion and a rebuild from a backup, with fencing.

Node 0 stands for the voters of the first home site, whose Raft is assumed to be correct. Nodes 1 and 2 are learners
at two other sites. Either can be promoted at any time, even while the old home site is serving. Any step can be
delayed forever, which covers partitions and lost sites. Nodes can crash any number of times.

The mode "fenced" also stands for a learner that is marked as outdated. Its ID and its log never take part in Raft again.
The new member that replaces it starts from a copy of the new home site's state, and is not modeled.

With SUCCESSION, node 2 is instead a new host. At any time, it can succeed the cluster from a backup of any committed
state. The old voters may still be running, and node 1 may be promoted before, after or without knowing of it.
A successor's fork has a revision but no log position, so no node follows it with its old log. A successor claims no epoch.

Bounds: 3 nodes, 2 promotions, and 2 log entries besides those that begin an epoch. An entry is a write, or
the first entry of a new leader at the first home site. TWO_ELECTIONS has 1 promotion and 3 entries instead,
and SUCCESSION has 1 promotion, 1 rebuild and 2 entries.

code: node/internal/membership/site_promotion.go planPromotion chooseSeed AcceptPromotion storePromotion
code: node/internal/membership/site_claim.go claimEpoch AnswerClaim releaseEpoch
code: node/internal/membership/site_epoch.go EnterEpoch catchUpWith checkSource becomeHome isSuperseded beginEpoch
code: node/internal/storage/fence.go Newer FollowEpoch mayFollow cannotFollow
code: internal/recovery/epochs/fork.go Has ForkAfter
code: store/restore/successor.go succeed
code: transport/handshake.go checkPeer checkForks

variant: NO_FENCE breaks follower_loses_no_write
variant: FIRST_FORK_ONLY breaks follower_loses_no_write
variant: FORKS_NOT_STORED breaks no_write_after_contact
variant: FORKS_NOT_COMPARED breaks histories_never_mix
variant: NO_CATCH_UP breaks seed_has_planned_writes
variant: NO_CLAIMS breaks one_home_per_epoch
variant: DUPLICATE_RELEASES_CLAIM breaks one_home_per_epoch
variant: CLAIMS_NOT_STORED breaks one_home_per_epoch
variant: LAST_ENTRY_ONLY breaks follower_loses_no_write
variant: SOURCE_NOT_CHECKED breaks follower_loses_no_write
variant: FOLLOWS_BY_REVISION breaks follower_loses_no_write
variant: MISSED_FORK_IGNORED breaks lost_writes_set_aside
variant: JUMP_FROM_BACKUP breaks revisions_rise

bounds: TWO_ELECTIONS
bounds: SUCCESSION
*/
#include "check.h"

property(follower_loses_no_write); /* a node follows only a home site that has all its committed entries */
property(no_write_after_contact);  /* a node that has heard of a later epoch accepts no write in its own */
property(histories_never_mix);     /* a leader replicates only to nodes whose state is a prefix of its log */
property(seed_has_planned_writes); /* the new home site has the committed entries of the learners in the plan */
property(one_home_per_epoch);      /* unless a claim did not arrive, has expired, or was never made */
property(lost_writes_set_aside);   /* the new home site has a fenced node's committed entries up to the fork that it uses */
property(revisions_rise);          /* a successor begins above the revisions of all earlier epochs */

#define LONG    (TWO_ELECTIONS || LAST_ENTRY_ONLY || SOURCE_NOT_CHECKED)
#define BACKUP  (SUCCESSION || FOLLOWS_BY_REVISION || MISSED_FORK_IGNORED || JUMP_FROM_BACKUP)
#define ENTRIES (LONG -> 3 : (VARIANT && !SUCCESSION -> 1 : 2))
#define SEEDS   (LONG || BACKUP -> 1 : 2)
#define JUMP    8 /* more revisions and terms than an epoch uses */

/* Entries form a tree whose root is entry 0. A log is identified by its last entry. */
byte parent[6], index[6], term[6], contents[6]; /* contents is the set of an entry and its ancestors */
byte commitTerm[6];                                /* for a fork, the term of the seed's last committed entry */
byte revision[6];                               /* of the state after an entry; only with BACKUP */
byte common[6];                                 /* for a fork, the last revision known to be committed */
byte entries, committed;                        /* the number of ordinary entries, and the committed set */
#define prefix(a, b)  ((contents[a] & ~contents[b]) == 0)
#define further(a, b) (term[a] > term[b] || term[a] == term[b] && index[a] > index[b])
#define first(seed)   (3 + seed)                /* the entry with which a seed begins its epoch */

mtype = { absent, running, claiming, claimed, leaving, starting, beginning, fenced, accepted, sealed };

/* On disk. Epochs count from 0, and fork(n, e) is the first entry of epoch e if node n knows it. */
byte tail[3], applied[3], epoch[3], forks[9], planned[3];
mtype promotion[3];
bool home[3];
#define fork(n, e) forks[3 * (n) + (e)]
#define latest(n)  (fork(n, 2) -> 2 : (fork(n, 1) -> 1 : 0))
#define within(x)  (term[tail[me]] == term[x] && index[tail[me]] <= index[x])
#define inLog(x)   (within(x) || within(parent[x]) || within(parent[parent[x]]) || within(parent[parent[parent[x]]]))
#define byLog(f)   (term[tail[me]] < commitTerm[f] || inLog(parent[f]))
#define byState(f) (FOLLOWS_BY_REVISION && revision[applied[me]] <= revision[parent[f]])
#define has(e)     (e <= epoch[me] || !fork(me, e) || (BACKUP && fork(me, e) == first(2) -> byState(first(2)) : byLog(fork(me, e))))
#define competes(n)  (!FORKS_NOT_COMPARED && fork(me, 1) && fork(n, 1) && fork(me, 1) != fork(n, 1))
#define admits(n)  (epoch[n] == epoch[me] && !competes(n))

/* In memory. A node that is leaving has heard of a later epoch, but its Raft instance is still running. */
mtype mode[3] = absent;
byte claim[3]; /* the seed to which a node has granted its claim; on disk unless that is the node itself */
#define serves(n) (mode[n] == running || mode[n] == claiming || mode[n] == claimed)
#define inRaft(n) (serves(n) || mode[n] == leaving)
#define other     (3 - me)

/* Only for the properties. */
byte heard[3], promised[3];
bool claimLost;
#define forkAt(e)  (e > epoch[me] && fork(me, e) -> revision[parent[fork(me, e)]] : 255)
#define forkAfter  fork(me, (forkAt(1) <= forkAt(2) -> 1 : 2))
#define missedFork (!MISSED_FORK_IGNORED && revision[parent[forkAfter]] / JUMP > epoch[me])
#define dropped(x) (contents[tail[me]] & committed & ~contents[fork(me, latest(me))] & 1 << x && revision[x] <= common[forkAfter])

inline append(id, after, newTerm) {
	parent[id] = after; index[id] = index[after] + 1; term[id] = newTerm; revision[id] = BACKUP * (revision[after] + 1);
	contents[id] = contents[after] | 1 << id; tail[me] = id
}

/* A new home site acknowledges only its own entries, not those that it has inherited. */
inline commit() {
	applied[me] = tail[me];
	committed = committed | contents[tail[me]] & ~contents[parent[fork(me, epoch[me])]]
}

inline abandon() { promotion[me] = 0; planned[me] = 0; promised[me] = 0 }

inline releaseEpoch() {
	claim[1] = (claim[1] == me -> 0 : claim[1]);
	claim[2] = (claim[2] == me -> 0 : claim[2])
}

/* A handshake with node n reveals a later epoch. */
#define newer(n) (serves(me) && latest(n) > epoch[me] && !competes(n))
inline Newer(n) {
	heard[me] = latest(n); mode[me] = leaving; abandon(); releaseEpoch();
	if
	:: !FORKS_NOT_STORED -> fork(me, 1) = max(fork(n, 1), fork(me, 1)); fork(me, 2) = fork(n, 2)
	:: else
	fi
}

inline followEpoch() {
	if
	:: latest(me) == epoch[me] -> mode[me] = running
	:: latest(me) > epoch[me] && (NO_FENCE || has(1) && (has(2) || FIRST_FORK_ONLY && epoch[me] == 0)) ->
		check(follower_loses_no_write, (contents[tail[me]] & committed & ~contents[fork(me, latest(me))]) == 0);
		reachable(latest(me) == epoch[me] + 2, "a node skips an epoch");
		reachable(!prefix(tail[me], fork(me, latest(me))), "a follower discards an uncommitted entry");
		tail[me] = applied[me]; epoch[me] = latest(me); home[me] = false; mode[me] = running
	:: else ->
		reachable(me == 0, "the old home site is fenced");
		reachable(!home[me], "a learner is fenced");
		reachableIn(SUCCESSION, me == 1 && home[me] && !fork(2, 1), "a successor from an older backup fences a promoted site");
		reachableIn(SUCCESSION, me == 0 && fork(me, 1) == first(2), "a successor fences the old voters");
		check(lost_writes_set_aside, !BACKUP || missedFork || !(dropped(1) || dropped(2) || dropped(first(1))));
		mode[me] = fenced
	fi
}

active [3] proctype node() {
	byte me = _pid, n, e;
	d_step { home[me] = (me == 0); mode[me] = (BACKUP && me == 2 -> absent : running) }
end:	do
	/* Raft: a write, an election, a commit, and the replication of any part of the log. */
	:: d_step { home[me] && serves(me) && entries < ENTRIES ->
		check(no_write_after_contact, heard[me] <= epoch[me]);
		reachable(me == 0 && home[1], "the old home site writes after a promotion");
		entries++; append(entries, tail[me], term[tail[me]]) }
	:: atomic { me == 0 && home[me] && serves(me) && entries < ENTRIES ->
		select(e : 0 .. 2);
		if
		:: e <= entries && prefix(applied[me], e) && contents[e] < 1 << first(1) ->
			entries++; append(entries, e, term[tail[me]] + 1)
		:: else
		fi; e = 0 }
	:: d_step { home[me] && inRaft(me) -> commit() }
	:: atomic { home[me] && inRaft(me) ->
		select(n : 0 .. 2); e = tail[me];
		do
		:: e != fork(me, epoch[me]) -> e = parent[e]
		:: break
		od;
		if
		:: !home[n] && inRaft(n) && admits(n) ->
			check(histories_never_mix, prefix(applied[n], tail[me]) && fork(n, epoch[n]) == fork(me, epoch[me]));
			tail[n] = (prefix(e, tail[n]) -> tail[n] : e);
			e = (prefix(e, applied[me]) -> e : applied[me]);
			applied[n] = (prefix(e, applied[n]) -> applied[n] : e)
		:: else
		fi; n = 0; e = 0 }

	:: d_step { newer((me + 1) % 3) -> Newer((me + 1) % 3) }
	:: d_step { newer((me + 2) % 3) -> Newer((me + 2) % 3) }

	/* planPromotion, with or without the other learner's response. The seed then claims the epoch from itself. */
	:: atomic { me != 0 && me <= SEEDS && mode[me] == running && !index[first(me)] && (claim[me] != other || NO_CLAIMS) ->
		if
		:: n = me
		:: serves(other) && admits(other) && !home[other] -> n = other
		fi;
		planned[me] = (further(tail[n], tail[me]) && !NO_CATCH_UP -> tail[n] : tail[me]);
		/* Of two conflicting logs, only a later leader knows which one it has committed. */
		e = !prefix(tail[me], tail[n]) && !prefix(tail[n], tail[me]) && term[3] > term[planned[me]];
		promised[me] = (e -> contents[applied[me]] | contents[planned[me]] : contents[tail[me]] | contents[tail[n]]) & committed;
		claim[me] = me; mode[me] = claiming; n = 0; e = 0 }
	:: atomic { mode[me] == claiming ->
		if
		:: claimLost = true; mode[me] = claimed
		:: NO_CLAIMS || promotion[other] && !inRaft(other) -> mode[me] = claimed /* a restarting seed is silent */
		:: inRaft(other) && admits(other) && claim[other] != other -> claim[other] = me; mode[me] = claimed
		:: releaseEpoch(); abandon(); mode[me] = running
		fi }
	:: atomic { mode[me] == claimed -> /* storePromotion */
		if
		:: promotion[me] = (planned[me] == tail[me] -> sealed : accepted); claim[me] = 0; mode[me] = starting
		:: releaseEpoch(); abandon(); mode[me] = running
		fi }
	:: d_step { DUPLICATE_RELEASES_CLAIM && promotion[me] -> releaseEpoch() }

	/* enterEpoch, during startup. */
	:: d_step { mode[me] == starting && !promotion[me] -> followEpoch() }
	:: atomic { mode[me] == starting && promotion[me] == accepted -> /* catchUpWith */
		if
		:: admits(other) && prefix(planned[me], tail[other]) && (prefix(applied[me], planned[me]) || SOURCE_NOT_CHECKED) ->
			reachable(true, "the seed fetches entries from the source");
			tail[me] = planned[me]; promotion[me] = sealed
		:: abandon()
		fi }
	:: atomic { mode[me] == starting && promotion[me] == sealed -> /* isSuperseded, whose pings can be lost */
		if
		:: !index[first(me)] && max(epoch[0], epoch[other]) > epoch[me] -> reachable(true, "a seed is superseded"); abandon()
		:: mode[me] = beginning
		fi }
	/* beginEpoch. The learners are interchangeable, so node 1 is the one that gets here first. */
	:: d_step { mode[me] == beginning && !index[first(me)] && (me == 1 || index[first(1)]) ->
		check(seed_has_planned_writes, (promised[me] & ~contents[tail[me]]) == 0);
		check(one_home_per_epoch, fork(other, epoch[me] + 1) != first(other) || claimLost);
		reachable(home[other] && epoch[other] > epoch[me], "two sites are promoted independently");
		reachable(!prefix(fork(me, epoch[me]), tail[me]), "a seed has no data of the previous epoch");
		commitTerm[first(me)] = term[(LAST_ENTRY_ONLY -> tail[me] : applied[me])];
		append(first(me), tail[me], term[tail[me]] + 1);
		revision[first(me)] = BACKUP * JUMP * (epoch[me] + 1); common[first(me)] = revision[applied[me]];
		applied[me] = first(me); fork(me, epoch[me] + 1) = first(me) }
	:: d_step { mode[me] == beginning && index[first(me)] -> /* the end of becomeHome */
		abandon(); epoch[me]++; home[me] = true; mode[me] = running }

	/* RestoreDir, from the state after entry e. The operator may or may not know of a later promotion. */
	:: atomic { mode[me] == absent ->
		select(n : 0 .. 1); e = applied[n];
		do
		:: e -> e = parent[e]
		:: !e || committed & 1 << e -> break
		od;
		n = revision[e] / JUMP; /* the backup's epoch */
		if
		:: epoch[me] = n + 1
		:: epoch[1] > n -> epoch[me] = epoch[1] + 1 /* AfterEpoch */
		fi;
		append(first(me), e, JUMP * epoch[me]); common[first(me)] = revision[e];
		revision[first(me)] = JUMP * (JUMP_FROM_BACKUP -> n + 1 : epoch[me]);
		check(revisions_rise, latest(1) >= epoch[me] || revision[tail[1]] < revision[first(me)]);
		reachableIn(SUCCESSION, epoch[1] == epoch[me], "a successor competes with a promoted site");
		reachableIn(SUCCESSION, n, "a backup is newer than a promotion");
		if
		:: n -> fork(me, 1) = first(1)
		:: skip /* a backup of an earlier release has no forks */
		fi;
		fork(me, epoch[me]) = first(me);
		applied[me] = first(me); home[me] = true; mode[me] = running; claimLost = true; n = 0; e = 0 }

	/* A claim expires, or the node crashes or restarts. */
	:: d_step { claim[me] && claim[me] != me -> claim[me] = 0; claimLost = true }
	:: d_step { mode[me] != starting && mode[me] != absent ->
		claim[me] = (claim[me] == me || CLAIMS_NOT_STORED -> 0 : claim[me]); mode[me] = starting;
		if
		:: !promotion[me] -> abandon()
		:: else
		fi }
	od
}

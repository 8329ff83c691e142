/*
Freshness proofs through relays.

A proof for the time t says that a replica has every write that was acknowledged before t. A member gets proofs from
a leader, which may have been replaced. Edge 1 fetches from the member or from edge 2, and edge 2 fetches from edge 1,
so the relays can form a cycle. Time can pass between any two steps, responses can be lost, and edges can crash.

Bounds: 1 member, 2 edges, 1 leader change, and the times 0 to END. The model follows 1 write, which stands for any
write. The number of requests is unlimited. All clocks run at the same speed, and only durations cross a link.

code: node/internal/request/read_index.go LocalIndex ProveLeadership confirmRound AnswerIndex RemoteIndex
code: readreplica/reader.go Read awaitReadIndex Prove
code: feature/edges/upstream/server_begin.go planFor
code: feature/edges/upstream/server_fetch.go fetch nextUpdate
code: feature/edges/edge/edge_follow.go fetch

variant: NO_LEADERSHIP_ROUND breaks staleness_is_true
variant: LEASE_AGE_IGNORED breaks staleness_is_true
variant: RELAY_RENEWS_PROOF breaks staleness_is_true
variant: PROOF_AFTER_VIEW breaks staleness_is_true
variant: PROOF_WITH_PARTIAL_UPDATE breaks staleness_is_true
variant: DATED_FROM_RESPONSE breaks staleness_is_true
variant: FOLLOWS_OLDER_UPSTREAM breaks staleness_is_true
*/
#include "check.h"

property(staleness_is_true); /* a replica that lacks the write has no proof for a time after its acknowledgment */

#define END 3

byte clock;
byte acknowledged = END; /* the time of the write's acknowledgment, or END before it */
bit leader;              /* the current one of the two leaders */
bit commitIndex[2];
byte lastRound[2];       /* when each leader began its last successful round */

bit revision[3];         /* of the member and the two edges; 1 includes the write */
byte proof[3];           /* 0 proves nothing, and so also means that there is no proof */

/* Read takes the proof before it opens its view, so it is enough that this holds after every change of a replica. */
inline Read(n) { check(staleness_is_true, revision[n] || proof[n] <= acknowledged) }

#define Prove(n, t) proof[n] = max(proof[n], t); Read(n)

proctype member() {
	byte sent, arrived, age;
	bit asked, index;
end:	do
	:: sent = clock; /* remoteIndex */
		atomic { /* localIndex */
			if :: asked = 0 :: asked = leader fi;
			arrived = clock; index = commitIndex[asked] }
		atomic { /* proveLeadership, with a new round or, at a leader of protocol 10, with a lease of any length */
			if
			:: asked == leader || NO_LEADERSHIP_ROUND -> lastRound[asked] = clock
			:: reachable(asked != leader && lastRound[asked] && index < commitIndex[1], "a replaced leader uses its lease")
			fi;
			age = (lastRound[asked] < arrived && !LEASE_AGE_IGNORED -> clock - lastRound[asked] : 0); /* answerIndex */
			sent = max(sent - age, 0); asked = 0; arrived = 0; age = 0 }
		atomic { /* awaitReadIndex */
			if
			:: revision[0] >= index -> Prove(0, sent)
			:: skip /* the response is lost */
			fi;
			sent = 0; index = 0 }
	od
}

proctype edge(byte me) {
	byte upstream, sent, arrived, taken;
	short offset;
	bit head;
end:	do
	:: sent = clock;
		atomic { /* the request arrives */
			if :: upstream = me - 1 :: upstream = 3 - me fi;
			arrived = clock }
		taken = (RELAY_RENEWS_PROOF && upstream && proof[upstream] -> clock : proof[upstream]);
		atomic { /* nextUpdate opens a view */
			if
			:: revision[upstream] >= revision[me] || FOLLOWS_OLDER_UPSTREAM -> head = revision[upstream]
			:: head = revision[me]; taken = (PROOF_WITH_PARTIAL_UPDATE -> taken : 0) /* partial, refused or lost */
			fi;
			reachable(upstream == 2 && taken, "a proof returns through a cycle of relays");
			reachable(taken > arrived, "a proof is newer than the request that waits for it");
#if PROOF_AFTER_VIEW
		} atomic { taken = (taken -> proof[upstream] : 0);
#endif
			offset = (taken -> taken - arrived : -END); upstream = 0; arrived = 0; taken = 0 }
		d_step { /* the response arrives */
			revision[me] = head;
			Prove(me, (DATED_FROM_RESPONSE -> clock : sent) + min(offset, clock - sent));
			reachable(me == 2 && proof[me] > acknowledged, "a relay proves that its sibling has the write");
			reachable(me == 2 && proof[me] && !head && clock > acknowledged, "an edge is stale, and reports it");
			sent = 0; offset = 0; head = 0 }
	:: proof[me] = 0 /* a crash loses the proof */
	od
}

/*
The search has two parts, which keeps it small. The first shows that the member's proofs are true. The second shows
that the edges' proofs are true, whichever true proofs the member has.
*/
init {
	bool edges;
	if
	:: atomic { edges = true; run edge(1); run edge(2) }
	:: run member()
	fi;
end:	do
	:: d_step { clock < END -> clock++ }
	:: d_step { !commitIndex[1] && clock < END -> commitIndex[leader] = 1; commitIndex[1] = 1; acknowledged = clock }
	:: d_step { commitIndex[1] -> revision[0] = 1 } /* Raft replicates the write to the member */
	:: d_step { !edges -> leader = 1 }
	:: d_step { edges && proof[0] < clock && (revision[0] || proof[0] < acknowledged) -> proof[0]++ }
	od
}

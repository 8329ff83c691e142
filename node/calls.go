package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// These are the methods that nodes call on each other. The numbers are part of the wire protocol.
// Each comment has the form "request -> response".
const (
	methodPropose         uint8 = 1 // term, encoded command -> encoded result; leader only
	methodTerm            uint8 = 2 // nothing -> term, epoch, cluster ID, node ID
	methodReadIndex       uint8 = 3 // nothing -> read index; leader only
	methodLeaseIndex      uint8 = 4 // like methodReadIndex, with a lease
	methodProbe           uint8 = 5 // Report -> read index, comparison, why commits stall; leader only
	methodHello           uint8 = 6 // candidate -> candidate
	methodPromise         uint8 = 7 // promise -> nothing
	methodJoin            uint8 = 8 // join -> joined; forwarded to the leader
	methodPing            uint8 = 9 // nothing or inquiry -> pong
	methodSites           uint8 = 10
	methodFetch           uint8 = 11  // journalsCanWaitFlag or nothing -> nothing, once a state transfer from the caller is complete
	methodLineage         uint8 = 12  // revision -> lineage at that revision
	methodDecided         uint8 = 13  // term, write ID -> applied index; leader only
	methodRenew           uint8 = 14  // session ID -> encoded session; leader only
	methodProposeTraced   uint8 = 15  // like methodPropose, preceded by a span context
	methodTraceEntry      uint8 = 16  // span context, entry index -> nothing; sent by the leader
	methodOnBehalf        uint8 = 17  // a client's credentials and another call; see router_forward.go
	methodForEdge         uint8 = 18  // an edge and another call; see edge_forward.go
	methodCompactProbe    uint8 = 19  // like methodProbe, from another site; see answerCompactProbe
	methodReplicas        uint8 = 30  // nothing -> []command.Replica; leader only
	methodLag             uint8 = 35  // nothing -> command.LagHistory
	methodTime            uint8 = 38  // nothing -> the time on the called node's clock; sent to the leader
	methodWaiters         uint8 = 36  // nothing -> command.Waiters of the called node
	methodAllWaiters      uint8 = 37  // nothing -> command.Waiters of all members; sent to the leader
	methodHealth          uint8 = 20  // nothing -> command.Health; leader only
	methodTransfer        uint8 = 21  // ID or name of a voter -> nothing; leader only
	methodRemove          uint8 = 22  // removal -> nothing; leader only
	methodAssessLeader    uint8 = 40  // leaderView -> leaderView; between voters
	methodReserveTerm     uint8 = 41  // leaderView -> 1 if reserved for the caller, else 0; between voters
	methodPromotionStatus uint8 = 50  // nothing -> command.Standing
	methodPromote         uint8 = 51  // command.Promotion -> nothing; asks the called node to be the seed
	methodTail            uint8 = 52  // committedTail -> tailPage
	methodOrigins         uint8 = 53  // nothing -> origins
	methodClaim           uint8 = 55  // claim -> nothing; between possible seeds of a new home site
	methodBuild           uint8 = 54  // buildRequest -> 1 once the restored state is built, else 0
	methodRestart         uint8 = 60  // nothing -> nothing; sent by the leader when replication is stalled
	methodOfferLineage    uint8 = 61  // nothing or lineage -> nothing or the revision to compare; sent by the leader
	methodClaimTask       uint8 = 70  // taskClaim -> whether the lease is granted; leader only
	methodTasks           uint8 = 71  // nothing -> []command.Duty; leader only
	methodAckJournal      uint8 = 72  // namedAck -> revision that writers wait for; leader only
	methodAwaitJournals   uint8 = 73  // journalWait -> journal names; leader only
	methodJournals        uint8 = 74  // nothing -> []command.Journal; leader only
	methodRequired        uint8 = 75  // revision -> []command.JournalRequirement; sent to the leader
	methodWitness         uint8 = 76  // command.Witness -> nothing; forwarded to the leader
	methodJobs            uint8 = 90  // the request and response of Config.Jobs
	methodAdmission       uint8 = 100 // admissionChange -> command.LockoutResult; leader only
	methodReadmission     uint8 = 101 // readmissionChange -> command.Readmission; leader only
	methodRegisterEdge    uint8 = 110 // command.EdgeRecord -> nothing; leader only
	methodRemoveEdge      uint8 = 111 // edgeRemoval -> nothing; leader only
	methodEdgeReports     uint8 = 112 // site or pattern -> edgeReports of the called node
	methodAllEdgeReports  uint8 = 113 // site or pattern -> edgeReports of all members; sent to the leader
	methodInspectEdge     uint8 = 114 // memberInquiry -> command.EdgeInspection
	methodDeflatedReports uint8 = 115 // like methodEdgeReports, with the response as a DEFLATE stream
	methodLogin           uint8 = 120 // command.Login -> the response of Config.Login; leader only
	methodCheckTokens     uint8 = 121 // the request and response of Config.CheckTokens; leader only
	methodUsage           uint8 = 130 // nothing -> command.Usage of the called node
	methodAllUsage        uint8 = 131 // nothing -> command.Usage of the cluster; leader only
	methodRestoring       uint8 = 132 // nothing -> whether the called node is running a restore
)

// Call serves a request from another node. It implements the transport's handler, and blocks until
// [Node.Start] has been called.
func (n *Node) Call(ctx context.Context, from command.Hello, method uint8, req []byte) ([]byte, error) {
	select {
	case <-n.started:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var err error
	switch method {
	case methodOnBehalf:
		ctx, method, req, err = unwrapCall(ctx, req)
	case methodForEdge:
		ctx, method, req, err = unwrapForEdge(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	n.traffic.asked(from.ID, method)
	return n.retryWhileTakingOffice(ctx, func() ([]byte, error) { return n.answer(ctx, from, method, req) })
}

// retryWhileTakingOffice calls the function do, and retries it during the short time in which this
// node has been elected but has not applied its term's first entry. The function returns
// command.ErrNotLeader in that time. Passing the error on would make the remote caller search for a
// leader that it has already found.
func (n *Node) retryWhileTakingOffice(ctx context.Context, do func() ([]byte, error)) ([]byte, error) {
	for {
		changed := n.cluster.changes()
		answer, err := do()
		if !errors.Is(err, command.ErrNotLeader) || !n.cluster.takingOffice() {
			return answer, err
		}
		if !retry.SleepOr(ctx, retryInterval, changed) {
			return nil, err
		}
	}
}

// voterOnlyMethods lists the methods that a peer with a learner's certificate may not call.
var voterOnlyMethods = []uint8{methodPromise, methodFetch, methodTransfer, methodRemove, methodRemoveEdge, methodAssessLeader, methodReserveTerm, methodPromote, methodClaim, methodTraceEntry, methodRestart, methodOfferLineage}

// answer authorizes a request and routes it to the component that serves its method.
func (n *Node) answer(ctx context.Context, from command.Hello, method uint8, req []byte) ([]byte, error) {
	if from.MayOnlyLearn && slices.Contains(voterOnlyMethods, method) {
		if method == methodPromote || method == methodClaim {
			return nil, command.ErrLearnersCertificate(from.Name)
		}
		return nil, command.ErrWrongCertificate.With("%s has a learner's certificate", from.Name)
	}
	if err := n.authorizer.authorizeCall(ctx, from, method, req); err != nil {
		return nil, err
	}
	if method == methodPing || method == methodJoin || method == methodCheckTokens {
		n.peers.noteIfDropped(from)
	}
	switch method {
	case methodPropose:
		return n.writes.answerPropose(ctx, from, req)
	case methodProposeTraced:
		return n.writes.answerProposeTraced(ctx, from, req)
	case methodTraceEntry:
		return n.tracer.answerTraceEntry(ctx, req)
	case methodTerm:
		return n.reads.answerTerm(), nil
	case methodReadIndex, methodLeaseIndex:
		return n.reads.answerIndex(ctx, from.ID, method == methodLeaseIndex)
	case methodProbe:
		return serve(req, func(r Report) ([]byte, error) { return n.prober.answerProbe(ctx, from.ID, r) })
	case methodCompactProbe:
		return n.prober.answerCompactProbe(ctx, from.ID, req)
	case methodHello:
		return serve(req, func(c candidate) ([]byte, error) { return json.Marshal(n.joiner.hello(c)) })
	case methodPromise:
		return serve(req, func(p promise) ([]byte, error) { return nil, n.joiner.accept(p) })
	case methodJoin:
		return n.roster.answerJoin(ctx, from, req)
	case methodPing:
		var q inquiry
		if len(req) > 0 {
			if err := json.Unmarshal(req, &q); err != nil {
				return nil, err
			}
		}
		return json.Marshal(n.peers.answerPing(ctx, from, q))
	case methodSites:
		sites, revision, err := n.reporter.leaderSites()
		return encodeResult(sitesAnswer{Sites: sites, Revision: revision}, err)
	case methodFetch:
		return nil, n.transfers.fetch(ctx, from.ID, string(req) == journalsCanWaitFlag)
	case methodOfferLineage:
		return n.verifier.answerOffer(from.ID, req)
	case methodLineage:
		return n.verifier.answerLineage(req)
	case methodDecided:
		return n.writes.answerDecided(ctx, req)
	case methodRenew:
		return n.sessions.answerRenew(ctx, req)
	case methodReplicas:
		return encodeResult(n.reporter.replicas())
	case methodLag:
		return json.Marshal(n.reporter.lagLog.history())
	case methodTime:
		return encodeResult(hostTime())
	case methodUsage:
		return json.Marshal(n.env.cfg.Meter.Report(n.env.cfg.Self.Name))
	case methodAllUsage:
		return answerWith(ctx, req, n.gatherUsage)
	case methodRestoring:
		return n.restorer.answerRestoring(ctx, req)
	case methodWaiters:
		return json.Marshal(n.sessions.lockWaiters.List(n.env.cfg.Clock.Steady()))
	case methodAllWaiters:
		return json.Marshal(n.sessions.gatherWaiters(ctx))
	case methodHealth:
		return encodeResult(n.health.leaderHealth())
	case methodTransfer:
		return n.handover.answerTransfer(ctx, req)
	case methodRemove:
		return n.roster.answerRemove(ctx, req)
	case methodAssessLeader:
		return answerWith(ctx, req, func(_ context.Context, f leaderView) (leaderView, error) {
			return n.detector.answerAssessLeader(from.ID, f)
		})
	case methodReserveTerm:
		return serve(req, func(f leaderView) ([]byte, error) { return n.detector.answerReserveTerm(from.ID, f) })
	case methodPromotionStatus:
		return json.Marshal(n.promotion.promotionStatus(ctx))
	case methodPromote:
		return serve(req, func(p command.Promotion) ([]byte, error) { return nil, n.promotion.acceptPromotion(p) })
	case methodClaim:
		return serve(req, func(c claim) ([]byte, error) { return nil, n.promotion.answerClaim(c) })
	case methodOrigins:
		return json.Marshal(n.promotion.origins())
	case methodBuild:
		return n.restorer.answerBuild(ctx, req)
	case methodRestart:
		return nil, n.watchdog.answerRestart(ctx, from.ID)
	case methodClaimTask:
		return answerWith(ctx, req, func(_ context.Context, c taskClaim) (bool, error) { return n.tasks.grantLease(from.ID, c) })
	case methodAdmission:
		return n.lockouts.answerAdmission(ctx, from, req)
	case methodReadmission:
		return n.lockouts.answerReadmission(ctx, from, req)
	case methodRegisterEdge:
		return n.roster.edges.answerRegister(ctx, from, req)
	case methodRemoveEdge:
		return n.roster.edges.answerRemove(ctx, req)
	case methodEdgeReports:
		return serve(req, func(sites string) ([]byte, error) { return json.Marshal(n.roster.edges.survey.local(sites)) })
	case methodDeflatedReports:
		return serve(req, n.roster.edges.survey.answerCompressed)
	case methodAllEdgeReports:
		return answerWith(ctx, req, n.roster.edges.survey.gather)
	case methodInspectEdge:
		return answerWith(ctx, req, n.roster.edges.answerInspect)
	case methodLogin:
		return answerWith(ctx, req, func(ctx context.Context, l command.Login) (json.RawMessage, error) {
			return n.authorizer.answerLogin(ctx, from, l)
		})
	case methodCheckTokens:
		return n.authorizer.answerCheckTokens(from, req)
	case methodJobs:
		return n.tasks.answerJobs(ctx, req)
	case methodTasks:
		return answerWith(ctx, req, n.tasks.listTasks)
	case methodAckJournal:
		return answerWith(ctx, req, n.acks.answerAck)
	case methodAwaitJournals:
		return answerWith(ctx, req, n.journals.awaitAcks)
	case methodRequired:
		return answerWith(ctx, req, n.journals.requirementsAt)
	case methodWitness:
		return answerWith(ctx, req, func(ctx context.Context, w command.Witness) (struct{}, error) {
			return struct{}{}, n.rollbacks.ReportWitness(ctx, n.rollbacks.limitTrust(from, w))
		})
	case methodJournals:
		return answerWith(ctx, req, n.journals.listJournals)
	case methodTail:
		return answerWith(ctx, req, func(_ context.Context, t committedTail) (tailPage, error) { return n.localLog.answerTail(t) })
	default:
		return nil, fmt.Errorf("this version of holdfast does not support peer method %d", method)
	}
}

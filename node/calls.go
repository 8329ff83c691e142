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
		return answerWith(ctx, req, n.reporter.gatherUsage)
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
		return n.edges.answerRegister(ctx, from, req)
	case methodRemoveEdge:
		return n.edges.answerRemove(ctx, req)
	case methodEdgeReports:
		return serve(req, func(sites string) ([]byte, error) { return json.Marshal(n.survey.local(sites)) })
	case methodDeflatedReports:
		return serve(req, n.survey.answerCompressed)
	case methodAllEdgeReports:
		return answerWith(ctx, req, n.survey.gather)
	case methodInspectEdge:
		return answerWith(ctx, req, n.edges.answerInspect)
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

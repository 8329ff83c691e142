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
	n.stack.traffic.asked(from.ID, method)
	return n.retryWhileTakingOffice(ctx, func() ([]byte, error) { return n.answer(ctx, from, method, req) })
}

// retryWhileTakingOffice calls the function do, and retries it during the short time in which this
// node has been elected but has not applied its term's first entry. The function returns
// command.ErrNotLeader in that time. Passing the error on would make the remote caller search for a
// leader that it has already found.
func (n *Node) retryWhileTakingOffice(ctx context.Context, do func() ([]byte, error)) ([]byte, error) {
	for {
		changed := n.stack.cluster.changes()
		answer, err := do()
		if !errors.Is(err, command.ErrNotLeader) || !n.stack.cluster.takingOffice() {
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
	if err := n.stack.authorizer.authorizeCall(ctx, from, method, req); err != nil {
		return nil, err
	}
	if method == methodPing || method == methodJoin || method == methodCheckTokens {
		n.stack.peers.noteIfDropped(from)
	}
	switch method {
	case methodPropose:
		return n.stack.writes.answerPropose(ctx, from, req)
	case methodProposeTraced:
		return n.stack.writes.answerProposeTraced(ctx, from, req)
	case methodTraceEntry:
		return n.stack.tracer.answerTraceEntry(ctx, req)
	case methodTerm:
		return n.stack.reads.answerTerm(), nil
	case methodReadIndex, methodLeaseIndex:
		return n.stack.reads.answerIndex(ctx, from.ID, method == methodLeaseIndex)
	case methodProbe:
		return serve(req, func(r Report) ([]byte, error) { return n.stack.prober.answerProbe(ctx, from.ID, r) })
	case methodCompactProbe:
		return n.stack.prober.answerCompactProbe(ctx, from.ID, req)
	case methodHello:
		return serve(req, func(c candidate) ([]byte, error) { return json.Marshal(n.stack.joiner.hello(c)) })
	case methodPromise:
		return serve(req, func(p promise) ([]byte, error) { return nil, n.stack.joiner.accept(p) })
	case methodJoin:
		return n.stack.roster.answerJoin(ctx, from, req)
	case methodPing:
		var q inquiry
		if len(req) > 0 {
			if err := json.Unmarshal(req, &q); err != nil {
				return nil, err
			}
		}
		return json.Marshal(n.stack.peers.answerPing(ctx, from, q))
	case methodSites:
		sites, revision, err := n.stack.reporter.leaderSites()
		return encodeResult(sitesAnswer{Sites: sites, Revision: revision}, err)
	case methodFetch:
		return nil, n.stack.transfers.fetch(ctx, from.ID, string(req) == journalsCanWaitFlag)
	case methodOfferLineage:
		return n.stack.verifier.answerOffer(from.ID, req)
	case methodLineage:
		return n.stack.verifier.answerLineage(req)
	case methodDecided:
		return n.stack.writes.answerDecided(ctx, req)
	case methodRenew:
		return n.stack.sessions.answerRenew(ctx, req)
	case methodReplicas:
		return encodeResult(n.stack.reporter.replicas())
	case methodLag:
		return json.Marshal(n.stack.reporter.lagLog.history())
	case methodTime:
		return encodeResult(hostTime())
	case methodUsage:
		return json.Marshal(n.env.cfg.Meter.Report(n.env.cfg.Self.Name))
	case methodAllUsage:
		return answerWith(ctx, req, n.stack.reporter.gatherUsage)
	case methodRestoring:
		return n.stack.restorer.answerRestoring(ctx, req)
	case methodWaiters:
		return json.Marshal(n.stack.sessions.lockWaiters.List(n.env.cfg.Clock.Steady()))
	case methodAllWaiters:
		return json.Marshal(n.stack.sessions.gatherWaiters(ctx))
	case methodHealth:
		return encodeResult(n.stack.health.leaderHealth())
	case methodTransfer:
		return n.stack.handover.answerTransfer(ctx, req)
	case methodRemove:
		return n.stack.roster.answerRemove(ctx, req)
	case methodAssessLeader:
		return answerWith(ctx, req, func(_ context.Context, f leaderView) (leaderView, error) {
			return n.stack.detector.answerAssessLeader(from.ID, f)
		})
	case methodReserveTerm:
		return serve(req, func(f leaderView) ([]byte, error) { return n.stack.detector.answerReserveTerm(from.ID, f) })
	case methodPromotionStatus:
		return json.Marshal(n.stack.promotion.promotionStatus(ctx))
	case methodPromote:
		return serve(req, func(p command.Promotion) ([]byte, error) { return nil, n.stack.promotion.acceptPromotion(p) })
	case methodClaim:
		return serve(req, func(c claim) ([]byte, error) { return nil, n.stack.promotion.answerClaim(c) })
	case methodOrigins:
		return json.Marshal(n.stack.promotion.origins())
	case methodBuild:
		return n.stack.restorer.answerBuild(ctx, req)
	case methodRestart:
		return nil, n.stack.watchdog.answerRestart(ctx, from.ID)
	case methodClaimTask:
		return answerWith(ctx, req, func(_ context.Context, c taskClaim) (bool, error) { return n.stack.tasks.grantLease(from.ID, c) })
	case methodAdmission:
		return n.stack.lockouts.answerAdmission(ctx, from, req)
	case methodReadmission:
		return n.stack.lockouts.answerReadmission(ctx, from, req)
	case methodRegisterEdge:
		return n.stack.edges.answerRegister(ctx, from, req)
	case methodRemoveEdge:
		return n.stack.edges.answerRemove(ctx, req)
	case methodEdgeReports:
		return serve(req, func(sites string) ([]byte, error) { return json.Marshal(n.stack.survey.local(sites)) })
	case methodDeflatedReports:
		return serve(req, n.stack.survey.answerCompressed)
	case methodAllEdgeReports:
		return answerWith(ctx, req, n.stack.survey.gather)
	case methodInspectEdge:
		return answerWith(ctx, req, n.stack.edges.answerInspect)
	case methodLogin:
		return answerWith(ctx, req, func(ctx context.Context, l command.Login) (json.RawMessage, error) {
			return n.stack.authorizer.answerLogin(ctx, from, l)
		})
	case methodCheckTokens:
		return n.stack.authorizer.answerCheckTokens(from, req)
	case methodJobs:
		return n.stack.tasks.answerJobs(ctx, req)
	case methodTasks:
		return answerWith(ctx, req, n.stack.tasks.listTasks)
	case methodAckJournal:
		return answerWith(ctx, req, n.stack.acks.answerAck)
	case methodAwaitJournals:
		return answerWith(ctx, req, n.stack.journals.awaitAcks)
	case methodRequired:
		return answerWith(ctx, req, n.stack.journals.requirementsAt)
	case methodWitness:
		return answerWith(ctx, req, func(ctx context.Context, w command.Witness) (struct{}, error) {
			return struct{}{}, n.stack.rollbacks.ReportWitness(ctx, n.stack.rollbacks.limitTrust(from, w))
		})
	case methodJournals:
		return answerWith(ctx, req, n.stack.journals.listJournals)
	case methodTail:
		return answerWith(ctx, req, func(_ context.Context, t committedTail) (tailPage, error) { return n.stack.localLog.answerTail(t) })
	default:
		return nil, fmt.Errorf("this version of holdfast does not support peer method %d", method)
	}
}

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/failover"
	"github.com/holdfast-db/holdfast/node/internal/membership"
	"github.com/holdfast-db/holdfast/node/internal/replica"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/status"
	"github.com/holdfast-db/holdfast/node/internal/storage"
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
	case peerproto.MethodOnBehalf:
		ctx, method, req, err = core.UnwrapCall(ctx, req)
	case peerproto.MethodForEdge:
		ctx, method, req, err = core.UnwrapForEdge(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	n.stack.Traffic.Asked(from.ID, method)
	return n.retryWhileTakingOffice(ctx, func() ([]byte, error) { return n.answer(ctx, from, method, req) })
}

// retryWhileTakingOffice calls the function do, and retries it during the short time in which this
// node has been elected but has not applied its term's first entry. The function returns
// command.ErrNotLeader in that time. Passing the error on would make the remote caller search for a
// leader that it has already found.
func (n *Node) retryWhileTakingOffice(ctx context.Context, do func() ([]byte, error)) ([]byte, error) {
	for {
		changed := n.stack.Cluster.Changes()
		answer, err := do()
		if !errors.Is(err, command.ErrNotLeader) || !n.stack.Cluster.TakingOffice() {
			return answer, err
		}
		if !retry.SleepOr(ctx, core.RetryInterval, changed) {
			return nil, err
		}
	}
}

// voterOnlyMethods lists the methods that a peer with a learner's certificate may not call.
var voterOnlyMethods = []uint8{
	peerproto.MethodPromise,
	peerproto.MethodFetch,
	peerproto.MethodHandover,
	peerproto.MethodRemove,
	peerproto.MethodRemoveEdge,
	peerproto.MethodAssessLeader,
	peerproto.MethodReserveTerm,
	peerproto.MethodPromote,
	peerproto.MethodClaim,
	peerproto.MethodTraceEntry,
	peerproto.MethodRestart,
	peerproto.MethodOfferLineage,
	peerproto.MethodDiagnostics,
}

// answer authorizes a request and routes it to the component that serves its method.
func (n *Node) answer(ctx context.Context, from command.Hello, method uint8, req []byte) ([]byte, error) {
	if from.MayOnlyLearn && slices.Contains(voterOnlyMethods, method) {
		if method == peerproto.MethodPromote || method == peerproto.MethodClaim {
			return nil, command.ErrLearnersCertificate(from.Name)
		}
		return nil, command.ErrWrongCertificate.With("%s has a learner's certificate", from.Name)
	}
	if err := n.stack.Authorizer.AuthorizeCall(ctx, from, method, req); err != nil {
		return nil, err
	}
	if method == peerproto.MethodPing || method == peerproto.MethodJoin || method == peerproto.MethodCheckTokens {
		n.stack.Peers.NoteIfDropped(from)
	}

	switch method {
	case peerproto.MethodPropose:
		return n.stack.Writes.AnswerPropose(ctx, from, req)
	case peerproto.MethodProposeTraced:
		return n.stack.Writes.AnswerProposeTraced(ctx, from, req)
	case peerproto.MethodTraceEntry:
		return n.stack.Tracer.AnswerTraceEntry(ctx, req)
	case peerproto.MethodTerm:
		return n.stack.Reads.AnswerTerm(), nil
	case peerproto.MethodReadIndex:
		return n.stack.Reads.AnswerIndex(ctx, from.ID)
	case peerproto.MethodProbe:
		return core.Serve(req, func(r core.Report) ([]byte, error) { return n.stack.Prober.AnswerProbe(ctx, from.ID, r) })
	case peerproto.MethodCompactProbe:
		return n.stack.Prober.AnswerCompactProbe(ctx, from.ID, req)
	case peerproto.MethodReportHealth:
		return nil, n.stack.HealthReports.Receive(from.ID, req)
	case peerproto.MethodHello:
		return core.Serve(req, func(c membership.Candidate) ([]byte, error) { return json.Marshal(n.stack.Joiner.Hello(c)) })
	case peerproto.MethodPromise:
		return core.Serve(req, func(p membership.Promise) ([]byte, error) { return nil, n.stack.Joiner.Accept(p) })
	case peerproto.MethodJoin:
		return n.stack.Roster.AnswerJoin(ctx, from, req)
	case peerproto.MethodPing:
		var q core.Inquiry
		if len(req) > 0 {
			if err := json.Unmarshal(req, &q); err != nil {
				return nil, err
			}
		}
		return json.Marshal(n.stack.Peers.AnswerPing(ctx, from, q))
	case peerproto.MethodSites:
		sites, revision, err := n.stack.Reporter.LeaderSites()
		return core.EncodeResult(status.SitesAnswer{Sites: condition.SitesWithoutHealth(sites), Revision: revision}, err)
	case peerproto.MethodFetch:
		return nil, n.stack.Transfers.Fetch(ctx, from.ID, string(req) == replica.JournalsCanWaitFlag)
	case peerproto.MethodOfferLineage:
		return n.stack.Verifier.AnswerOffer(from.ID, req)
	case peerproto.MethodLineage:
		return n.stack.Verifier.AnswerLineage(req)
	case peerproto.MethodDecided:
		return n.stack.Writes.AnswerDecided(ctx, req)
	case peerproto.MethodRenew:
		return n.stack.Sessions.AnswerRenew(ctx, req)
	case peerproto.MethodReplicas:
		return core.EncodeResult(n.stack.Reporter.LeaderReplicas())
	case peerproto.MethodLag:
		return json.Marshal(n.stack.Reporter.LagLog.History())
	case peerproto.MethodTime:
		return core.EncodeResult(core.HostTime())
	case peerproto.MethodRestoring:
		return n.stack.Restorer.AnswerRestoring(ctx, req)
	case peerproto.MethodWaiters:
		return json.Marshal(n.stack.Sessions.LockWaiters.List(n.env.Cfg.Clock.Monotonic()))
	case peerproto.MethodAllWaiters:
		return json.Marshal(n.stack.Sessions.GatherWaiters(ctx))
	case peerproto.MethodHealth:
		return core.EncodeResult(n.stack.Health.LeaderHealth())
	case peerproto.MethodConditions:
		return core.AnswerWith(ctx, req, func(ctx context.Context, passive bool) ([]command.Condition, error) {
			return n.answerConditions(ctx, from, passive)
		})
	case peerproto.MethodHandover:
		return n.stack.Handover.AnswerHandover(ctx, req)
	case peerproto.MethodRemove:
		return n.stack.Roster.AnswerRemove(ctx, req)
	case peerproto.MethodAssessLeader:
		return core.AnswerWith(ctx, req, func(_ context.Context, f failover.LeaderView) (failover.LeaderView, error) {
			return n.stack.Detector.AnswerAssessLeader(from.ID, f)
		})
	case peerproto.MethodReserveTerm:
		return core.Serve(req, func(f failover.LeaderView) ([]byte, error) { return n.stack.Detector.AnswerReserveTerm(from.ID, f) })
	case peerproto.MethodPromotionStatus:
		return json.Marshal(n.stack.Promotion.PromotionStatus(ctx))
	case peerproto.MethodPromote:
		return core.Serve(req, func(p epochs.Promotion) ([]byte, error) { return nil, n.stack.Promotion.AcceptPromotion(p) })
	case peerproto.MethodClaim:
		return core.Serve(req, func(c membership.Claim) ([]byte, error) { return nil, n.stack.Promotion.AnswerClaim(c) })
	case peerproto.MethodOrigins:
		return json.Marshal(n.stack.Promotion.Origins())
	case peerproto.MethodBuild:
		return n.stack.Restorer.AnswerBuild(ctx, req)
	case peerproto.MethodRestart:
		return nil, n.stack.Watchdog.AnswerRestart(ctx, from.ID)
	case peerproto.MethodClaimTask:
		return core.AnswerWith(ctx, req, func(_ context.Context, c request.TaskClaim) (bool, error) {
			return n.stack.Tasks.GrantLease(from.ID, c)
		})
	case peerproto.MethodAdmission:
		return n.stack.Lockouts.AnswerAdmission(ctx, from, req)
	case peerproto.MethodReadmission:
		return n.stack.Lockouts.AnswerReadmission(ctx, from, req)
	case peerproto.MethodCheckTokens:
		return n.stack.Authorizer.AnswerCheckTokens(from, req)
	case peerproto.MethodTasks:
		return core.AnswerWith(ctx, req, n.stack.Tasks.ListTasks)
	case peerproto.MethodAckJournal:
		return core.AnswerWith(ctx, req, n.stack.Acks.AnswerAck)
	case peerproto.MethodAwaitJournals:
		return core.AnswerWith(ctx, req, n.stack.Journals.AwaitAcks)
	case peerproto.MethodRequired:
		return core.AnswerWith(ctx, req, n.stack.Journals.RequirementsAt)
	case peerproto.MethodWitness:
		return core.AnswerWith(ctx, req, func(ctx context.Context, w command.Witness) (struct{}, error) {
			return struct{}{}, n.stack.LostWrites.ReportWitness(ctx, n.stack.LostWrites.LimitTrust(from, w))
		})
	case peerproto.MethodJournals:
		return core.AnswerWith(ctx, req, n.stack.Journals.ListJournals)
	case peerproto.MethodTail:
		return core.AnswerWith(ctx, req, func(_ context.Context, t storage.CommittedTail) (storage.TailPage, error) {
			return n.stack.LocalLog.AnswerTail(t)
		})
	default:
		if serve := n.handlers[method]; serve != nil {
			return serve(ctx, from, req)
		}
		return nil, fmt.Errorf("this version of holdfast does not support peer method %d", method)
	}
}

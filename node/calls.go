package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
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
	case core.MethodOnBehalf:
		ctx, method, req, err = core.UnwrapCall(ctx, req)
	case core.MethodForEdge:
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
var voterOnlyMethods = []uint8{core.MethodPromise, core.MethodFetch, core.MethodHandover, core.MethodRemove, core.MethodRemoveEdge, core.MethodAssessLeader, core.MethodReserveTerm, core.MethodPromote, core.MethodClaim, core.MethodTraceEntry, core.MethodRestart, core.MethodOfferLineage}

// answer authorizes a request and routes it to the component that serves its method.
func (n *Node) answer(ctx context.Context, from command.Hello, method uint8, req []byte) ([]byte, error) {
	if from.MayOnlyLearn && slices.Contains(voterOnlyMethods, method) {
		if method == core.MethodPromote || method == core.MethodClaim {
			return nil, command.ErrLearnersCertificate(from.Name)
		}
		return nil, command.ErrWrongCertificate.With("%s has a learner's certificate", from.Name)
	}
	if err := n.stack.Authorizer.AuthorizeCall(ctx, from, method, req); err != nil {
		return nil, err
	}
	if method == core.MethodPing || method == core.MethodJoin || method == core.MethodCheckTokens {
		n.stack.Peers.NoteIfDropped(from)
	}
	switch method {
	case core.MethodPropose:
		return n.stack.Writes.AnswerPropose(ctx, from, req)
	case core.MethodProposeTraced:
		return n.stack.Writes.AnswerProposeTraced(ctx, from, req)
	case core.MethodTraceEntry:
		return n.stack.Tracer.AnswerTraceEntry(ctx, req)
	case core.MethodTerm:
		return n.stack.Reads.AnswerTerm(), nil
	case core.MethodReadIndex, core.MethodLeaseIndex:
		return n.stack.Reads.AnswerIndex(ctx, from.ID, method == core.MethodLeaseIndex)
	case core.MethodProbe:
		return core.Serve(req, func(r core.Report) ([]byte, error) { return n.stack.Prober.AnswerProbe(ctx, from.ID, r) })
	case core.MethodCompactProbe:
		return n.stack.Prober.AnswerCompactProbe(ctx, from.ID, req)
	case core.MethodReportHealth:
		return nil, n.stack.HealthReports.Receive(from.ID, req)
	case core.MethodHello:
		return core.Serve(req, func(c membership.Candidate) ([]byte, error) { return json.Marshal(n.stack.Joiner.Hello(c)) })
	case core.MethodPromise:
		return core.Serve(req, func(p membership.Promise) ([]byte, error) { return nil, n.stack.Joiner.Accept(p) })
	case core.MethodJoin:
		return n.stack.Roster.AnswerJoin(ctx, from, req)
	case core.MethodPing:
		var q core.Inquiry
		if len(req) > 0 {
			if err := json.Unmarshal(req, &q); err != nil {
				return nil, err
			}
		}
		return json.Marshal(n.stack.Peers.AnswerPing(ctx, from, q))
	case core.MethodSites:
		sites, revision, err := n.stack.Reporter.LeaderSites()
		return core.EncodeResult(status.SitesAnswer{Sites: condition.SitesWithoutHealth(sites), Revision: revision}, err)
	case core.MethodFetch:
		return nil, n.stack.Transfers.Fetch(ctx, from.ID, string(req) == replica.JournalsCanWaitFlag)
	case core.MethodOfferLineage:
		return n.stack.Verifier.AnswerOffer(from.ID, req)
	case core.MethodLineage:
		return n.stack.Verifier.AnswerLineage(req)
	case core.MethodDecided:
		return n.stack.Writes.AnswerDecided(ctx, req)
	case core.MethodRenew:
		return n.stack.Sessions.AnswerRenew(ctx, req)
	case core.MethodReplicas:
		return core.EncodeResult(n.stack.Reporter.LeaderReplicas())
	case core.MethodLag:
		return json.Marshal(n.stack.Reporter.LagLog.History())
	case core.MethodTime:
		return core.EncodeResult(core.HostTime())
	case core.MethodUsage:
		return json.Marshal(n.env.Cfg.Meter.Report(n.env.Cfg.Self.Name))
	case core.MethodAllUsage:
		return core.AnswerWith(ctx, req, n.stack.Reporter.GatherUsage)
	case core.MethodRestoring:
		return n.stack.Restorer.AnswerRestoring(ctx, req)
	case core.MethodWaiters:
		return json.Marshal(n.stack.Sessions.LockWaiters.List(n.env.Cfg.Clock.Monotonic()))
	case core.MethodAllWaiters:
		return json.Marshal(n.stack.Sessions.GatherWaiters(ctx))
	case core.MethodHealth:
		return core.EncodeResult(n.stack.Health.LeaderHealth())
	case core.MethodConditions:
		return core.AnswerWith(ctx, req, func(ctx context.Context, passive bool) ([]command.Condition, error) {
			return n.answerConditions(ctx, from, passive)
		})
	case core.MethodHandover:
		return n.stack.Handover.AnswerHandover(ctx, req)
	case core.MethodRemove:
		return n.stack.Roster.AnswerRemove(ctx, req)
	case core.MethodAssessLeader:
		return core.AnswerWith(ctx, req, func(_ context.Context, f failover.LeaderView) (failover.LeaderView, error) {
			return n.stack.Detector.AnswerAssessLeader(from.ID, f)
		})
	case core.MethodReserveTerm:
		return core.Serve(req, func(f failover.LeaderView) ([]byte, error) { return n.stack.Detector.AnswerReserveTerm(from.ID, f) })
	case core.MethodPromotionStatus:
		return json.Marshal(n.stack.Promotion.PromotionStatus(ctx))
	case core.MethodPromote:
		return core.Serve(req, func(p command.Promotion) ([]byte, error) { return nil, n.stack.Promotion.AcceptPromotion(p) })
	case core.MethodClaim:
		return core.Serve(req, func(c membership.Claim) ([]byte, error) { return nil, n.stack.Promotion.AnswerClaim(c) })
	case core.MethodOrigins:
		return json.Marshal(n.stack.Promotion.Origins())
	case core.MethodBuild:
		return n.stack.Restorer.AnswerBuild(ctx, req)
	case core.MethodRestart:
		return nil, n.stack.Watchdog.AnswerRestart(ctx, from.ID)
	case core.MethodClaimTask:
		return core.AnswerWith(ctx, req, func(_ context.Context, c request.TaskClaim) (bool, error) {
			return n.stack.Tasks.GrantLease(from.ID, c)
		})
	case core.MethodAdmission:
		return n.stack.Lockouts.AnswerAdmission(ctx, from, req)
	case core.MethodReadmission:
		return n.stack.Lockouts.AnswerReadmission(ctx, from, req)
	case core.MethodRegisterEdge:
		return n.stack.Edges.AnswerRegister(ctx, from, req)
	case core.MethodRemoveEdge:
		return n.stack.Edges.AnswerRemove(ctx, req)
	case core.MethodEdgeReports:
		return core.Serve(req, func(sites string) ([]byte, error) { return json.Marshal(n.stack.Survey.Local(sites)) })
	case core.MethodDeflatedReports:
		return core.Serve(req, n.stack.Survey.AnswerCompressed)
	case core.MethodAllEdgeReports:
		return core.AnswerWith(ctx, req, n.stack.Survey.Gather)
	case core.MethodInspectEdge:
		return core.AnswerWith(ctx, req, n.stack.Edges.AnswerInspect)
	case core.MethodSendReports:
		return core.AnswerWith(ctx, req, n.stack.SiteReports.ReceiverFor(from))
	case core.MethodListReports:
		return core.AnswerWith(ctx, req, n.stack.SiteReports.AnswerListReports)
	case core.MethodLogin:
		return core.AnswerWith(ctx, req, func(ctx context.Context, l command.Login) (json.RawMessage, error) {
			return n.stack.Authorizer.AnswerLogin(ctx, from, l)
		})
	case core.MethodCheckTokens:
		return n.stack.Authorizer.AnswerCheckTokens(from, req)
	case core.MethodReadRollouts, core.MethodChangeRollout:
		return n.stack.Rollouts.AnswerRollouts(ctx, from, req)
	case core.MethodJobs:
		return n.stack.Tasks.AnswerJobs(ctx, req)
	case core.MethodTasks:
		return core.AnswerWith(ctx, req, n.stack.Tasks.ListTasks)
	case core.MethodAckJournal:
		return core.AnswerWith(ctx, req, n.stack.Acks.AnswerAck)
	case core.MethodAwaitJournals:
		return core.AnswerWith(ctx, req, n.stack.Journals.AwaitAcks)
	case core.MethodRequired:
		return core.AnswerWith(ctx, req, n.stack.Journals.RequirementsAt)
	case core.MethodWitness:
		return core.AnswerWith(ctx, req, func(ctx context.Context, w command.Witness) (struct{}, error) {
			return struct{}{}, n.stack.Rollbacks.ReportWitness(ctx, n.stack.Rollbacks.LimitTrust(from, w))
		})
	case core.MethodJournals:
		return core.AnswerWith(ctx, req, n.stack.Journals.ListJournals)
	case core.MethodTail:
		return core.AnswerWith(ctx, req, func(_ context.Context, t storage.CommittedTail) (storage.TailPage, error) {
			return n.stack.LocalLog.AnswerTail(t)
		})
	default:
		return nil, fmt.Errorf("this version of holdfast %s %d", command.UnsupportedMethod, method)
	}
}

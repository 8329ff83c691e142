package request

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/pending"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Proposer sends writes to the leader and determines their outcome. On the leader it also accepts
// the writes that other nodes forward.
type Proposer struct {
	*core.Env
	state         core.StateReader
	transport     core.Caller
	group         *groupcommit.Group
	PendingWrites *pending.Tracker
	cluster       *core.ClusterView
	router        *core.Router
	pauser        *core.Pauser
	reads         *Reader
	authorizer    *Authorizer
	tracer        *WriteTracer
	gate          *WriteGate
	availability  *core.Availability
	journals      *storage.JournalTracker
	disk          *core.DiskStatus

	deadlines deadline.Source
	// missed is the index of the last entry for which AwaitWrite timed out. Until the node has applied that entry,
	// AwaitWrite does not wait at all, so a node that takes hours to catch up delays its writers only once.
	missed atomic.Uint64
}

// CommandProposer is the part of Proposer that other components use to commit commands.
type CommandProposer interface {
	Propose(ctx context.Context, c command.Command) (command.Result, error)
}

// Propose executes a write exactly once, on whichever node is the leader, and returns its result.
// It waits up to Config.Wait for a leader and for the outcome. When it returns a result, a majority
// of the voters has the write on disk.
//
// If the response is lost because the leader or the connection failed, Propose sends the write
// again only once it is certain that the first attempt has not been applied and never will be (see
// package pending). Applying a write twice could undo another client's write in between.
//
// After these errors, nothing was written:
//
//   - command.ErrNoLeader: no leader was found, or the leader cannot commit.
//   - command.ErrDataFull, command.ErrDiskFull: the leader has no room for the write.
//   - command.ErrAnswerTooLarge: the write would return too much data.
//   - command.ErrBusy: the write timed out in the leader's queue.
//
// After command.ErrOutcomeUnknown, the write may or may not take effect. It means that the leader
// or the connection failed while the write was in flight, and this node did not learn the outcome
// in time.
//
// If ctx names an edge (see provenance.WithEdge), the leader authorizes the write for that edge, even
// if this node is the leader. It rejects the write with command.ErrForbidden, command.ErrNotOnEdge
// or command.ErrOutsideSubset, after which nothing was written.
func (pr *Proposer) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if err := command.Validate(c); err != nil {
		return command.Result{}, err
	}
	if _, revision, ok := command.AsJournalBarrier(c); ok {
		return command.Result{OK: true, Revision: revision, Err: pr.journals.AwaitRequired(ctx, c, revision), NeedsJournal: pr.journals.MayRequire(c)}, nil
	}

	ctx, detached := pr.router.WithDetachedWrite(ctx, c)
	if !detached { // the probes of a detached learner always fail
		if err := pr.availability.Await(ctx); err != nil {
			return command.Result{}, notWritten(err)
		}
	}

	var (
		tracked *pending.Write
		w       groupcommit.Write
		res     command.Result
	)
	describe(&w, c)
	w.Author = provenance.AuthorIn(ctx)
	author := pr.ownAuthor(ctx, c)
	defer func() {
		if tracked != nil {
			pr.PendingWrites.End(tracked)
		}
	}()

	prepare := func() {
		tracked = pr.PendingWrites.Begin()
		w.ID, w.Encoded = tracked.ID, command.AppendProposal(nil, &command.Proposal{ID: tracked.ID, Author: author, Command: c})
	}
	if pr.cluster.RoundTrip() > 0 {
		prepare() // the timeout depends on the size
	}

	var lost *core.LostWrite
	err := pr.router.WithLeaderForWrite(ctx, len(w.Encoded), func(ctx context.Context, leader string) (err error) {
		if tracked == nil {
			prepare()
		}
		w.Term = pr.router.LeaderTerm(ctx)
		res, err = pr.sendToLeader(ctx, tracked, w, leader)
		if !errors.Is(err, command.ErrOutcomeUnknown) {
			return err
		}

		if leader != pr.ID && ctx.Err() == nil {
			lost = &core.LostWrite{Leader: leader, Term: w.Term, Bytes: len(w.Encoded)}
		}
		if res, err = pr.resolveOutcome(ctx, tracked, w.Once != "", leader, err); errors.Is(err, command.ErrNotLeader) {
			// The write will never be applied under this ID. The retry needs a new ID, because the
			// leader may have fenced off this one.
			pr.PendingWrites.End(tracked)
			tracked = nil
		}
		return err
	})

	pr.availability.RecordWrite(len(w.Encoded), lost, err)
	if provenance.EdgeIn(ctx) != nil {
		res = resultForEdge(c, res)
	}
	pr.markIfRequired(c, &res)
	if err == nil && res.OK && res.NeedsJournal {
		res.Err = cmp.Or(pr.journals.AwaitRequired(ctx, c, res.Revision), res.Err)
	}
	return res, notWritten(err)
}

// markIfRequired sets res.NeedsJournal if c has written a key that may require journals, or will at its
// turn in the queue of a lock.
func (pr *Proposer) markIfRequired(c command.Command, res *command.Result) {
	writes := (res.OK || res.Queued) && c.Kind() != command.KindDryRun
	res.NeedsJournal = res.NeedsJournal || (writes && pr.journals.MayRequire(c))
}

// notWritten adds to a command.ErrNoLeader with a known cause that the write had no effect. It
// returns other errors unchanged.
func notWritten(err error) error {
	if e, ok := err.(*command.Error); ok && e.Code == command.ErrNoLeader.Code && e.Detail != "" {
		return e.With("nothing was written, because %s", e.Detail)
	}
	return err
}

// ownAuthor returns the encoded author for a command that this node proposes, or nil. If the
// command is forwarded, the leader replaces this author with the author that it has verified
// itself.
func (pr *Proposer) ownAuthor(ctx context.Context, c command.Command) []byte {
	rules, err := pr.authorizer.CurrentSiteRules()
	if err != nil {
		rules = &SiteRules{}
	}
	return rules.origin(provenance.AuthorIn(ctx), c, pr.Cfg.Self.Name, pr.Cfg.Self.Site).Encode()
}

// sendToLeader sends a write to the leader, which may be this node, and waits for the response.
func (pr *Proposer) sendToLeader(ctx context.Context, tracked *pending.Write, w groupcommit.Write, leader string) (command.Result, error) {
	applied, _ := pr.state.Applied()
	if leader == pr.ID {
		if provenance.EdgeIn(ctx) != nil { // only this node's own clients have passed its guard
			if _, err := pr.authorizeProposal(ctx, pr.Self(), &w); err != nil {
				return command.Result{}, err
			}
		}
		if !pr.PendingWrites.Send(tracked, w.Term, applied, nil) {
			return command.Result{}, command.ErrNotLeader
		}
		return pr.gate.submit(ctx, w)
	}

	short, cancel := deadline.WithCancel(ctx)
	defer cancel()
	if !pr.PendingWrites.Send(tracked, w.Term, applied, cancel) {
		return command.Result{}, command.ErrNotLeader
	}

	req := binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(w.Encoded)), w.Term)
	answer, err := pr.tracer.forward(short, leader, bytesutil.AppendLarge(req, w.Encoded))
	var res command.Result
	if err == nil {
		if res, err = command.DecodeResult(answer); err != nil {
			return res, command.ErrOutcomeUnknown.With("%v", err)
		}
		if errors.Is(res.Err, command.ErrBusy) || errors.Is(res.Err, command.ErrForbidden) { // see AnswerPropose
			return command.Result{}, res.Err
		}
		return res, nil
	}

	switch {
	case errors.Is(err, command.ErrOutcomeUnknown):
	case errors.Is(err, command.ErrPeer):
		err = command.ErrOutcomeUnknown.With("%v", err)
	case errors.Is(err, context.Canceled) && ctx.Err() == nil:
		err = command.ErrNotLeader // the leader changed before the request was sent
	}
	return res, err
}

// AnswerPropose serves MethodPropose on the leader. It validates, authorizes and commits a
// forwarded write.
func (pr *Proposer) AnswerPropose(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	if len(req) < 8 {
		return nil, command.ErrInvalidCommand.With("truncated proposal of %d bytes", len(req))
	}
	w := groupcommit.Write{Term: binary.BigEndian.Uint64(req), Encoded: req[8:]}
	p, err := pr.authorizeProposal(ctx, from, &w)
	if errors.Is(err, command.ErrForbidden) { // encoded as a result, it is final for the sender
		return command.AppendResult(nil, command.Result{Err: err}), nil
	} else if err != nil {
		return nil, err
	}
	return pr.commitForwarded(ctx, from, w, &p)
}

// AnswerProposeTraced serves MethodProposeTraced; see AnswerPropose.
func (pr *Proposer) AnswerProposeTraced(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	if len(req) < spanSize {
		return nil, command.ErrInvalidCommand.With("truncated proposal of %d bytes", len(req))
	}
	return pr.AnswerPropose(trace.ContextWithSpanContext(ctx, decodeSpan(req)), from, req[spanSize:])
}

// authorizeProposal decodes, validates and authorizes the proposal in w on the leader. It replaces
// the proposal's author with the one that it has verified.
func (pr *Proposer) authorizeProposal(ctx context.Context, from command.Hello, w *groupcommit.Write) (command.Proposal, error) {
	// Validate the command before it can reach the log. An entry that cannot be applied would stop
	// every node, and again after each restart.
	p, rest, err := command.DecodeProposal(w.Encoded)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%d unexpected trailing bytes", len(rest))
	}
	if err != nil {
		return p, command.ErrInvalidCommand.With("%v", err)
	}
	if err := command.Validate(p.Command); err != nil {
		return p, err
	}
	author, err := pr.authorizer.authorize(ctx, from, provenance.Forwarded{Command: p.Command, Author: command.DecodeAuthor(p.Author)})
	if err != nil {
		return p, err
	}
	if from.MayOnlyLearn && !command.TraitsOf(p.Command).FromLearner && !pr.authorizer.reportsOwnStorage(from.ID, p.Command) {
		return p, command.ErrWrongCertificate.With("%s has a learner's certificate, so it cannot restore a snapshot file or change the cluster's settings",
			from.Name)
	}
	w.Author = author
	if verified := author.Encode(); !bytes.Equal(verified, p.Author) {
		p.Author = verified
		w.Encoded = command.AppendProposal(nil, &p)
	}
	return p, nil
}

// commitForwarded commits an authorized write from another node, and returns the encoded result.
// The sender is about to wait for the write's entry in AwaitWrite, so the entry is sent to it
// immediately.
func (pr *Proposer) commitForwarded(ctx context.Context, from command.Hello, w groupcommit.Write, p *command.Proposal) ([]byte, error) {
	c := p.Command
	w.ID = p.ID
	describe(&w, c)
	if end, ok := ctx.Deadline(); ok {
		// The sender stops waiting at the deadline. A write that is still queued is dropped
		// earlier, so that the sender learns in time that nothing was written.
		w.Expires = end.Add(-time.Until(end) / 4)
	}
	res, err := pr.gate.submit(ctx, w)
	pr.transport.Hurry(from.ID)
	if errors.Is(err, command.ErrAnswerTooLarge) || (errors.Is(err, command.ErrBusy) && command.TraitsOf(c).FromLearner) {
		// Any leader would reject this write. Encode the error as a result, so that even a sender
		// that does not know the error treats it as final.
		res, err = command.Result{Err: err}, nil
	}
	if err != nil {
		return nil, err
	}
	pr.markIfRequired(c, &res)
	return command.AppendResult(nil, res), nil
}

// describe sets the fields of w that the leader uses to decide whether it has room for the command.
func describe(w *groupcommit.Write, c command.Command) {
	t := command.TraitsOf(c)
	w.Grows, w.Adds = t.Growth == command.GrowsData, t.Growth != command.GrowsNothing
	w.Ends, w.Once, w.Protocol = t.EndsSession, t.OnceKey, t.Protocol
	if dry, ok := c.(*command.DryRun); ok {
		c, w.DryRun = dry.Command, dry
	}
	c = core.WithoutOnce(c) // cost needs the transaction itself
	w.Command, w.Restricts = c, changesRestrictions(c)
	if restore, ok := c.(*command.Restore); ok {
		w.Restore = restore.ID
	}
	for op := range command.Ops(c) {
		w.Deletes = w.Deletes || op.Verb.Deletes()
		if op.Verb.Gets() || op.Verb.IsTree() {
			w.Trees = c
		}
	}
}

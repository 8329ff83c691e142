package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/pending"
)

// Propose carries out a write, on whichever node leads, exactly once, and returns
// its result. It waits for a leader and for the outcome for as long as Config.Wait.
// When it returns a result, the write is on a majority's disks.
//
// A write whose answer was lost with the leader, or on the way to it, is handed
// over again when it is certain that it has not happened and will not (pendingWrites): a
// second one could undo what another client wrote in between.
//
// Errors: command.ErrNoLeader, no leader was found or it commits nothing, and nothing happened;
// command.ErrDataFull, the leader takes no puts; command.ErrAnswerTooLarge and
// command.ErrBusy, it does not take this one, or not now; command.ErrOutcomeUnknown, the
// leader or the way to it was lost while the write was under way, and what became
// of it was not learnt in time.
func (n *Node) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if err := command.Validate(c); err != nil {
		return command.Result{}, err
	}
	if err := n.awaitAvailability(ctx); err != nil {
		return command.Result{}, err
	}
	var (
		tracked *pending.Write
		w       groupcommit.Write
		res     command.Result
	)
	describe(&w, c)
	author := n.ownAuthor(ctx, c)
	defer func() {
		if tracked != nil {
			n.pendingWrites.End(tracked)
		}
	}()
	prepare := func() {
		tracked = n.pendingWrites.Begin()
		w.ID, w.Encoded = tracked.ID, command.AppendProposal(nil, &command.Proposal{ID: tracked.ID, Author: author, Command: c})
	}
	if n.RoundTrip() > 0 {
		prepare() // the timeout depends on the size
	}
	var lost *lostWrite
	err := n.withLeaderFor(ctx, slowStartTrips(len(w.Encoded)), func(ctx context.Context, leader string) (err error) {
		if tracked == nil {
			prepare()
		}
		w.Term = n.leaderTerm()
		res, err = n.sendToLeader(ctx, tracked, w, leader)
		if !errors.Is(err, command.ErrOutcomeUnknown) {
			return err
		}
		if leader != n.id && ctx.Err() == nil {
			lost = &lostWrite{leader: leader, term: w.Term, bytes: len(w.Encoded)}
		}
		if res, err = n.resolveOutcome(ctx, tracked, leader, err); errors.Is(err, command.ErrNotLeader) {
			// It never happens under this id. Another try gets another one, since a
			// leader may have been told to keep this one out.
			n.pendingWrites.End(tracked)
			tracked = nil
		}
		return err
	})
	n.availability.wrote(len(w.Encoded), lost, err)
	return res, err
}

// ownAuthor returns the encoded author of a command that this node proposes, or nil. If another node leads, that one
// replaces it with what it has verified.
func (n *Node) ownAuthor(ctx context.Context, c command.Command) []byte {
	if n.parts.State.Level() < command.LevelTokens {
		return nil // a member would not understand it
	}
	rules, err := n.currentSiteRules()
	if err != nil {
		rules = &siteRules{}
	}
	return rules.origin(command.AuthorIn(ctx), c, n.cfg.Self.Name, n.cfg.Self.Site).Encode()
}

// sendToLeader hands a write to the leader and waits for its answer.
func (n *Node) sendToLeader(ctx context.Context, tracked *pending.Write, w groupcommit.Write, leader string) (command.Result, error) {
	applied, _ := n.parts.State.Applied()
	if leader == n.id {
		if !n.pendingWrites.Send(tracked, w.Term, applied, nil) {
			return command.Result{}, command.ErrNotLeader
		}
		return n.commit(ctx, w)
	}
	short, cancel := deadline.WithCancel(ctx)
	defer cancel()
	if !n.pendingWrites.Send(tracked, w.Term, applied, cancel) {
		return command.Result{}, command.ErrNotLeader
	}
	req := binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(w.Encoded)), w.Term)
	answer, err := n.forward(short, leader, bytesutil.AppendLarge(req, w.Encoded))
	var res command.Result
	if err == nil {
		if res, err = command.DecodeResult(answer); err != nil {
			return res, command.ErrOutcomeUnknown.With("%v", err)
		}
		if errors.Is(res.Err, command.ErrBusy) || errors.Is(res.Err, command.ErrForbidden) { // see answerPropose
			return command.Result{}, res.Err
		}
		return res, nil
	}
	switch {
	case errors.Is(err, command.ErrOutcomeUnknown):
	case errors.Is(err, command.ErrPeer):
		err = command.ErrOutcomeUnknown.With("%v", err)
	case errors.Is(err, context.Canceled) && ctx.Err() == nil:
		err = command.ErrNotLeader // the leader was gone before the call left
	}
	return res, err
}

// answerPropose serves methodPropose on the leader. Who asks waits for the write's entry, too
// (AwaitWrite).
func (n *Node) answerPropose(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	if len(req) < 8 {
		return nil, command.ErrInvalidCommand.With("proposal of %d bytes", len(req))
	}
	w := groupcommit.Write{Term: binary.BigEndian.Uint64(req), Encoded: req[8:]}
	// Looked at before it can reach the log: what cannot be applied would stop every
	// replica, at every start.
	p, rest, err := command.DecodeProposal(w.Encoded)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%d bytes too many", len(rest))
	}
	if err != nil {
		return nil, command.ErrInvalidCommand.With("%v", err)
	}
	c := p.Command
	if err := command.Validate(c); err != nil {
		return nil, err
	}
	author, err := n.authorize(ctx, from, command.Forwarded{Command: c, Author: command.DecodeAuthor(p.Author)})
	if from.MayOnlyLearn && !command.TraitsOf(c).FromLearner && err == nil {
		return nil, command.ErrWrongCertificate.With("%s has a learner's certificate, so it cannot change the cluster's settings: send the request to a voter", from.Name)
	}
	if errors.Is(err, command.ErrForbidden) && command.ProofOf(ctx) == nil && n.requiresProofs() {
		return nil, err // see callMember
	} else if errors.Is(err, command.ErrForbidden) {
		return command.AppendResult(nil, command.Result{Err: err}), nil // released versions take it as final only in this form
	} else if err != nil {
		return nil, err
	}
	if verified := author.Encode(); !bytes.Equal(verified, p.Author) && n.parts.State.Level() >= command.LevelTokens {
		p.Author = verified
		w.Encoded = command.AppendProposal(nil, &p)
	}
	return n.commitForwarded(ctx, from, w, &p)
}

// commitForwarded commits an authorized write of another node, and returns the encoded result.
func (n *Node) commitForwarded(ctx context.Context, from command.Hello, w groupcommit.Write, p *command.Proposal) ([]byte, error) {
	c := p.Command
	w.ID = p.ID
	describe(&w, c)
	if end, ok := ctx.Deadline(); ok {
		// The sender stops waiting at the deadline. A write that is still queued is dropped
		// earlier, so that the sender learns in time that nothing was written.
		w.Expires = end.Add(-time.Until(end) / 4)
	}
	res, err := n.commit(ctx, w)
	n.parts.Transport.Hurry(from.ID)
	if errors.Is(err, command.ErrAnswerTooLarge) || errors.Is(err, command.ErrBusy) && command.TraitsOf(c).FromLearner {
		// Refused for what it is, not for who leads. As a result that is final also for a
		// node that does not know these errors.
		res, err = command.Result{Err: err}, nil
	}
	if err != nil {
		return nil, err
	}
	return command.AppendResult(nil, res), nil
}

// describe sets the fields of w by which the leader decides whether it has room for the command.
func describe(w *groupcommit.Write, c command.Command) {
	t := command.TraitsOf(c)
	w.Grows, w.Adds = t.Growth == command.GrowsData, t.Growth != command.GrowsNothing
	w.Ends, w.Once = t.EndsSession, t.OnceKey
	if once, ok := c.(*command.Once); ok {
		c = once.Command // cost needs the transaction itself
	}
	for op := range command.Ops(c) {
		w.Deletes = w.Deletes || op.Verb.Deletes()
		if op.Verb.Gets() || op.Verb.IsTree() {
			w.Trees = c
		}
	}
}

func (n *Node) hasPendingWrites() bool { return n.pendingWrites.AnyWaiting() }

func (n *Node) answerProposeTraced(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	if len(req) < spanSize {
		return nil, command.ErrInvalidCommand.With("proposal of %d bytes", len(req))
	}
	return n.answerPropose(trace.ContextWithSpanContext(ctx, decodeSpan(req)), from, req[spanSize:])
}

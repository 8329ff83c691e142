package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/retry"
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

// hasResultOf reports whether a write with that idempotency key has happened already:
// to repeat it adds nothing, and its sender is owed the result.
func (n *Node) hasResultOf(onceKey string) bool {
	if onceKey == "" {
		return false
	}
	view, err := n.parts.State.View()
	if err != nil {
		return false
	}
	defer view.Close()
	known, err := view.Remembers(onceKey)
	return err == nil && known
}

// admitWrite says why this leader must not propose a write now: another site has
// become home; its contents are wrong, so what it would answer is; its disk hangs or
// is full; or the data is full. The last is a
// limit of the leader, whichever node the write came by: two nodes with different
// ones must not decide one entry differently, so it is judged before there is an
// entry. Above it every write that puts is refused, whatever it would replace.
func (n *Node) admitWrite(w groupcommit.Write) error {
	if err := n.fencedOff(); err != nil {
		return err
	}
	if n.Diverged() != 0 {
		return command.ErrNotLeader.With("%v", n.contentsError())
	}
	if err := n.diskRefuses(w); err != nil {
		return err
	}
	if n.cfg.MaxData == 0 || !w.Grows {
		return nil
	}
	if size := n.parts.State.DataBytes(); size >= n.cfg.MaxData && !n.hasResultOf(w.Once) {
		return command.ErrDataFull.With("%d of %d bytes", size, n.cfg.MaxData)
	}
	return nil
}

// withLeader runs do against the leader, and again when it turns out that
// nothing was done because there is another one, or none yet. It gives up after
// Config.Wait, and at once while this copy is paused.
func (n *Node) withLeader(ctx context.Context, do func(ctx context.Context, leader string) error) error {
	return n.withLeaderFor(ctx, 0, do)
}

// withLeaderFor is withLeader for a request that takes some more round trips from a remote site.
func (n *Node) withLeaderFor(ctx context.Context, moreTrips int, do func(ctx context.Context, leader string) error) error {
	ctx, cancel := n.deadlines.WithTimeoutCause(ctx, n.remoteTimeout(n.cfg.Wait, 3+moreTrips), command.ErrNoLeader)
	defer cancel()
	var last error
	for {
		changed := n.changes()
		if err := n.fencedOff(); err != nil {
			return err
		}
		if n.Paused() {
			return command.ErrPaused
		}
		if leader := n.leaderID(); leader != "" {
			last = do(ctx, leader)
			if last == nil || !tryElsewhere(last) {
				return last
			}
		}
		select {
		case <-changed:
		case <-time.After(retryInterval):
		case <-ctx.Done():
			if errors.Is(context.Cause(ctx), command.ErrNoLeader) {
				if p := n.currentProblem(); p.kind != noProblem {
					return command.ErrNoLeader.With("%s", p.text)
				}
				if last != nil && !errors.Is(last, command.ErrNotLeader) {
					return command.ErrNoLeader.With("%v", last)
				}
				return command.ErrNoLeader
			}
			return ctx.Err()
		case <-n.ctx.Done():
			return command.ErrStopping
		}
	}
}

// atLeader runs do on the leader: here, or there as a call. Nothing happened when
// it fails with an error that tryElsewhere accepts.
func (n *Node) atLeader(ctx context.Context, method uint8, req []byte, do handler) (answer []byte, err error) {
	err = n.withLeader(ctx, func(ctx context.Context, leader string) error {
		answer, err = n.callOn(ctx, leader, method, req, do)
		if isQuery(method) && errors.Is(err, command.ErrOutcomeUnknown) {
			return askAgain(err)
		}
		return err
	})
	return answer, err
}

// callOn runs do on a node: here, or there as a call.
func (n *Node) callOn(ctx context.Context, id string, method uint8, req []byte, do handler) ([]byte, error) {
	if id == n.id {
		return do(ctx, req)
	}
	return n.callMember(ctx, id, method, req)
}

// retryInterval is how often a waiting request looks for the leader without
// being told of a change.
const retryInterval = 25 * time.Millisecond

// pause waits for retryInterval, or until ctx ends, whose error it returns.
func pause(ctx context.Context) error {
	retry.Sleep(ctx, retryInterval)
	return ctx.Err()
}

// tryElsewhere reports whether an error means that nothing was done and that
// another try, perhaps with another leader, may do it.
func tryElsewhere(err error) bool {
	var coded *command.Error
	if !errors.As(err, &coded) {
		// Of the transport, which names every request that left: this one did
		// not, for want of a connection or an address.
		return !errors.Is(err, context.Canceled)
	}
	for _, again := range []error{command.ErrNotLeader, command.ErrNoLeader, command.ErrStopping} {
		if errors.Is(err, again) {
			return true
		}
	}
	return false
}

// askAgain makes a lost answer one that withLeader asks for again. It is for requests
// that may be made twice.
func askAgain(err error) error {
	if errors.Is(err, command.ErrOutcomeUnknown) || errors.Is(err, command.ErrPeer) {
		return command.ErrNotLeader.With("%v", err)
	}
	return err
}

// leaderID is the Raft id of the leader as this node knows it, "" without one. While
// its disk is down its Raft cannot tell, and others do.
func (n *Node) leaderID() string {
	if f := n.leaderHint.Load(); f != nil {
		return f.id
	}
	if id := n.raftLeader(); id != "" {
		return id
	}
	return n.rememberedLeader()
}

// raftLeader is the leader as Raft knows it.
func (n *Node) raftLeader() string {
	_, id := n.raft.LeaderWithID()
	return string(id)
}

// leaderTerm is the term in which leaderID leads.
func (n *Node) leaderTerm() uint64 {
	if s := n.leaderHint.Load(); s != nil {
		return s.term
	}
	return n.raft.CurrentTerm()
}

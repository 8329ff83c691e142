package request

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/flight"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/replica"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// In a leadership round, the leader asks the voters of the latest configuration whether they are
// still in its term. The round starts after the read that needs it has arrived. A majority that is
// still in the term has granted no vote in a later one, so no other leader can have acknowledged a
// write before the round started.
//
// Raft's VerifyLeader is no substitute, because it counts responses from non-voters (hashicorp/raft
// v1.7.3, raft.go). A leader that is cut off from the other voters but not from a learner would
// pass it.

// LeadershipProof is the result of a successful leadership round.
type LeadershipProof struct {
	Term uint64
	// The field by lists the voters that were the first to confirm this node's leadership. The
	// field allAsked is the time of the last round that asked every voter.
	by       []string
	allAsked core.Instant
}

// Reader obtains the index that a read must wait for, and waits until this node has applied it.
type Reader struct {
	*core.Env
	state     core.StateReader
	fsm       core.FSM
	identity  core.Identity
	transport interface {
		core.Caller
		core.RaftControl
	}
	cluster  *core.ClusterView
	verifier *replica.Verifier
	fence    *storage.Fence
	router   *core.Router

	IndexRequests atomic.Uint64 // see node.Counts
	RoundCount    atomic.Uint64 // likewise
	rounds        flight.Group[LeadershipProof]
	lastProof     atomic.Pointer[LeadershipProof] // only tells which voters to ask first
	readAsks      flight.Group[ReadIndex]
}

// IndexReader is the part of Reader that other components use to catch up with the leader.
type IndexReader interface {
	Await(ctx context.Context, p ReadIndex) error
	ReadIndex(ctx context.Context) (ReadIndex, error)
}

// ProveLeadership returns the result of a round in which a majority of the voters confirmed this
// node's leadership. The round started after the call.
// ProveLeadership returns command.ErrNotLeader if the leadership is not confirmed.
func (rd *Reader) ProveLeadership(ctx context.Context) (LeadershipProof, error) {
	return rd.rounds.Do(ctx, rd.confirmRound)
}

// confirmRound runs one leadership round.
func (rd *Reader) confirmRound() (LeadershipProof, error) {
	c := LeadershipProof{Term: rd.fsm.Term()}
	if !rd.cluster.Leads(c.Term) {
		return c, command.ErrNotLeader
	}
	rd.RoundCount.Add(1)
	voters, self := rd.cluster.Voters()
	need := (len(voters)+self)/2 + 1 - self
	ctx, cancel := context.WithTimeout(rd.Ctx, rd.Cfg.RoundTimeout)
	defer cancel()
	if err := rd.gatherTerms(ctx, &c, voters, need); err != nil {
		return c, err
	}
	if !rd.cluster.Leads(c.Term) {
		return c, command.ErrNotLeader
	}
	rd.lastProof.Store(&c)
	return c, nil
}

var (
	// ErrNewerTerm is the result of AskTerm that shows that this node has been deposed.
	ErrNewerTerm = errors.New("voter is in a later term")
	errOlderTerm = errors.New("voter has not reached this term")
)

// Rounds in quick succession ask only the voters that responded first last time, which halves the
// number of messages. The other voters are asked as well if one of those fails or takes longer than
// hedgeAfter, and at least every askAllEvery.
const (
	hedgeAfter  = 5 * time.Millisecond
	askAllEvery = 20 * time.Millisecond
)

// gatherTerms blocks until the needed number of voters have confirmed that they are in c.Term, and
// records those voters in c. It returns command.ErrNotLeader if too many requests fail or if a
// voter is in a later term.
func (rd *Reader) gatherTerms(ctx context.Context, c *LeadershipProof, voters []string, need int) error {
	type answer struct {
		from string
		err  error
	}
	answers := make(chan answer, len(voters))
	ask := func(id string) {
		term := c.Term
		go func() { answers <- answer{id, rd.AskTerm(ctx, id, term)} }()
	}

	var unasked []string
	began, last := core.Now(rd.Cfg.Clock), rd.lastProof.Load()
	for _, id := range voters {
		if last != nil && last.allAsked.Age(began) < askAllEvery && slices.Contains(last.by, id) {
			c.allAsked = last.allAsked
			ask(id)
		} else {
			unasked = append(unasked, id)
		}
	}

	askRest := func() {
		for _, id := range unasked {
			ask(id)
		}
		unasked, c.allAsked = nil, began
	}
	var hedge <-chan time.Time
	if len(voters)-len(unasked) < need {
		askRest()
	} else if len(unasked) > 0 {
		hedge = time.After(hedgeAfter)
	}

	for possible := len(voters); len(c.by) < need; {
		if possible < need {
			return command.ErrNotLeader.With("a majority of the voters has not confirmed term %d", c.Term)
		}
		select {
		case <-hedge:
			askRest()
		case a := <-answers:
			switch {
			case a.err == nil:
				c.by = append(c.by, a.from)
			case errors.Is(a.err, ErrNewerTerm):
				return command.ErrNotLeader.With("a voter is in a later term than %d", c.Term)
			default:
				possible--
				askRest()
			}
		}
	}
	return nil
}

// AskTerm asks a voter for its term. It returns nil if the response comes from the intended voter,
// in this cluster and epoch, and has the given term.
func (rd *Reader) AskTerm(ctx context.Context, id string, term uint64) error {
	answer, err := rd.transport.Ask(ctx, id, peerproto.MethodTerm, nil)
	if err != nil {
		return err
	}
	cluster, epoch := rd.identity.Cluster()
	theirs, rest, err := decodeTerm(answer)
	switch {
	case err != nil:
		return err
	case rest != termAnswerTail(cluster, epoch, id):
		return errors.New("the response is from another node, cluster or epoch")
	case theirs > term:
		return ErrNewerTerm
	case theirs < term:
		return errOlderTerm
	}
	return nil
}

// AnswerTerm serves MethodTerm; see AskTerm.
func (rd *Reader) AnswerTerm() []byte {
	cluster, epoch := rd.identity.Cluster()
	b := binary.BigEndian.AppendUint64(nil, rd.cluster.CurrentTerm())
	return append(b, termAnswerTail(cluster, epoch, rd.ID)...)
}

func termAnswerTail(cluster string, epoch uint64, id string) string {
	b := binary.BigEndian.AppendUint64(nil, epoch)
	return string(b) + cluster + "/" + id
}

func decodeTerm(b []byte) (term uint64, tail string, err error) {
	if len(b) < 8 {
		return 0, "", errors.New("term response is truncated")
	}
	return binary.BigEndian.Uint64(b), string(b[8:]), nil
}

// ReadIndex is the position in the log that a node must have applied before it serves a read.
type ReadIndex struct {
	Index      uint64 // the leader's commit index
	LeaderTerm uint64 // the leader's term, which is also the term of the entry at Index
	Leader     string // the leader's ID
	// AsOf is a time on this node's clock. Once Index is applied here, the state has every write
	// that was acknowledged before that time.
	AsOf core.Instant
}

// ReadIndex asks the leader for the index that a read must wait for with [Reader.Await]. The leader
// confirms its leadership after the request has arrived, so the read is linearizable.
// Concurrent callers on one node share one request.
//
// ReadIndex waits up to Config.Wait for a leader, and then returns command.ErrNoLeader.
func (rd *Reader) ReadIndex(ctx context.Context) (ReadIndex, error) {
	var p ReadIndex
	err := rd.router.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {
		if leader == rd.ID {
			p, err = rd.LocalIndex(ctx)
		} else {
			p, err = rd.readAsks.Do(ctx, rd.remoteReadIndex)
		}
		return core.RetryIfLost(err)
	})
	return p, err
}

// Await blocks until this node has applied p.Index.
//
// After this node or any voter has started, a non-voter also compares its state with the leader's,
// because the voters' disks may have been rolled back. Await returns command.ErrDiverged if the
// states differ.
func (rd *Reader) Await(ctx context.Context, p ReadIndex) error {
	if err := rd.state.WaitApplied(ctx, p.Index); err != nil {
		return err
	}
	return rd.verifier.CheckWithLeader(ctx, p.Leader)
}

// LocalIndex implements ReadIndex on the leader.
func (rd *Reader) LocalIndex(ctx context.Context) (ReadIndex, error) {
	p := ReadIndex{Leader: rd.ID, AsOf: core.Now(rd.Cfg.Clock)}
	term := rd.fsm.Term()
	if !rd.cluster.Leads(term) {
		return ReadIndex{}, command.ErrNotLeader.With("the new leader has not applied its first entry yet")
	}
	// Use the commit index, not the applied index. A follower may already have applied an entry
	// that this node's state machine is still working on, and served a read from it, and a later
	// read must not see older data. No follower learns of a commit before the leader does, so the
	// commit index covers all followers.
	//
	// The entry at this index belongs to this term and reaches the state machine, so waiting for it
	// cannot hang. The term's first command has been applied, and only commands and configurations
	// follow it, because Holdfast never calls raft.Barrier.
	p.Index = rd.cluster.CommitIndex()
	c, err := rd.ProveLeadership(ctx)
	if err != nil {
		return ReadIndex{}, err
	}
	if c.Term != term {
		return ReadIndex{}, command.ErrNotLeader
	}
	p.LeaderTerm = term
	return p, nil
}

// remoteReadIndex requests the read index from the leader. Several callers share the request, so it
// uses the node's context instead of any caller's.
func (rd *Reader) remoteReadIndex() (ReadIndex, error) {
	rd.IndexRequests.Add(1)
	p, _, err := rd.RemoteIndex(rd.Ctx, peerproto.MethodReadIndex, nil)
	return p, err
}

// RemoteIndex sends one read index request to the leader. rest holds any bytes of the response that
// follow the read index.
func (rd *Reader) RemoteIndex(parent context.Context, method uint8, req []byte) (p ReadIndex, rest []byte, err error) {
	ctx, cancel := context.WithTimeout(parent, rd.cluster.RemoteTimeout(rd.Cfg.RoundTimeout, 2))
	defer cancel()
	leader := rd.cluster.LeaderID()
	if leader == "" || leader == rd.ID {
		return ReadIndex{}, nil, command.ErrNotLeader
	}
	had, _ := rd.state.Applied()
	sent := core.Now(rd.Cfg.Clock)
	answer, err := rd.router.CallLeader(ctx, leader, method, req)
	if err != nil {
		return ReadIndex{}, nil, err
	}
	p, rest, err = decodeReadIndex(answer)
	if err != nil {
		return ReadIndex{}, nil, err
	}
	if had > p.Index { // the leader's commit index covers every entry that was ever committed
		why := fmt.Sprintf("%s has applied entry %d, but the cluster has only reached entry %d", rd.Cfg.Self.Name, had, p.Index)
		return ReadIndex{}, nil, rd.fence.MarkAhead(why)
	}
	p.Leader, p.AsOf = leader, sent
	return p, rest, nil
}

// AnswerIndex serves MethodReadIndex on the leader. The caller is about to
// wait for the index, so any entries that are being batched for it are sent immediately.
func (rd *Reader) AnswerIndex(ctx context.Context, from string) ([]byte, error) {
	rd.transport.Hurry(from)
	p, err := rd.LocalIndex(ctx)
	if err != nil {
		return nil, err
	}
	b := make([]byte, 0, ReadIndexSize)
	for _, v := range []uint64{p.Index, p.LeaderTerm, 0} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b, nil
}

// ReadIndexSize is the size of an encoded read index: the index, the term and eight bytes that are unused.
const ReadIndexSize = 24

func decodeReadIndex(b []byte) (p ReadIndex, rest []byte, err error) {
	if len(b) < ReadIndexSize {
		return ReadIndex{}, nil, errors.New("read index response is truncated")
	}
	u := binary.BigEndian.Uint64
	return ReadIndex{Index: u(b), LeaderTerm: u(b[8:])}, b[ReadIndexSize:], nil
}

package request

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
	"github.com/holdfast-db/holdfast/node/internal/pending"
)

// proposeLink delivers proposals to a leader, and loses a response that comes after the deadline.
type proposeLink struct {
	core.Transport
	leader *Proposer
}

func (proposeLink) Hurry(string) {}

func (l proposeLink) Call(ctx context.Context, _ string, _ uint8, req []byte) ([]byte, error) {
	w := groupcommit.Write{Term: binary.BigEndian.Uint64(req), Encoded: req[8:]}
	p, _, _ := command.DecodeProposal(w.Encoded)
	answer, err := l.leader.commitForwarded(ctx, command.Hello{}, w, &p)
	if ctx.Err() != nil {
		return nil, command.ErrOutcomeUnknown
	}
	return answer, err
}

// neverApplied is a state that has applied no entries.
type neverApplied struct{ *treeState }

func (neverApplied) Applied() (index, term uint64) { return 0, 0 }

func TestSendToLeader_LearnsThatAQueuedWriteWasDropped(t *testing.T) {
	for name, c := range map[string]command.Command{
		"put":          &command.Put{Key: "k"},
		"large delete": &command.DeleteTree{Prefix: "t/"},
		"setting":      &command.SettingPut{Name: "s"},
	} {
		coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
			quorum, entries := make(chan struct{}), 0
			state := neverApplied{&treeState{view: treeView{keys: largeTree}}}
			gate, term := &l.Gate, n.Raft.CurrentTerm()
			gate.state = state
			gate.heavy.TryAcquire(fair.User{}, 1)
			gate.group = groupcommit.New(groupcommit.Config{
				Apply:       func([]byte) raft.ApplyFuture { <-quorum; entries++; return oneResult{} },
				Stamp:       func() (command.Stamp, time.Time) { return 7, time.Unix(9, 0) },
				MaxInFlight: 1,
			})
			gate.group.Lead(term)
			go gate.group.Submit(t.Context(), groupcommit.Write{Encoded: command.Append(nil, &command.Put{Key: "first"})})
			synctest.Wait()

			leader := &Proposer{transport: proposeLink{}, gate: gate}
			e := coretest.Env(core.Config{Self: command.Member{ID: "follower"}})
			follower := &Proposer{
				Env: e, state: state, PendingWrites: pending.NewTracker(),
				tracer: &WriteTracer{Env: e, router: &coretest.Layer(e, core.Parts{Transport: proposeLink{leader: leader}}, nil).Router},
			}
			ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
			defer cancel()
			tracked := follower.PendingWrites.Begin()
			w := groupcommit.Write{Term: term, ID: tracked.ID, Encoded: command.AppendProposal(nil, &command.Proposal{ID: tracked.ID, Command: c})}
			if _, err := follower.sendToLeader(ctx, tracked, w, "leader"); !errors.Is(err, command.ErrBusy) {
				t.Errorf("%s: got %v, want ErrBusy", name, err)
			}
			close(quorum)
			synctest.Wait()
			if entries != 1 {
				t.Errorf("%s: the dropped write was committed", name)
			}
		})
	}
}

func (neverApplied) LastJump() uint64 { return 0 }

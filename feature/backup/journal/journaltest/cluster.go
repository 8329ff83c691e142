package journaltest

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/store"
)

// Cluster implements journal.Source and undo.Cluster with a real store and state machine, but
// without Raft. Only one goroutine at a time may propose commands.
type Cluster struct {
	*store.State
	t     testing.TB
	fsm   *fsm.FSM
	began time.Time
	index uint64
	skew  atomic.Int64
}

// NewCluster returns a Cluster with the given ID. It is closed when the test finishes.
func NewCluster(t testing.TB, id string) *Cluster {
	s, err := store.OpenState(store.StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	c := &Cluster{State: s, t: t, fsm: fsm.New(s, func(err error) { t.Error(err) }), began: time.Now()}
	c.Do(&command.Init{Cluster: command.Cluster{ID: id, Epoch: 1}})
	return c
}

// Jump moves the cluster's wall clock by the given duration.
func (c *Cluster) Jump(by time.Duration) { c.skew.Add(int64(by)) }

// Now returns the time of the cluster's wall clock.
func (c *Cluster) Now() time.Time { return time.Now().Add(time.Duration(c.skew.Load())) }

// Propose applies a command.
func (c *Cluster) Propose(ctx context.Context, w command.Command) (command.Result, error) {
	entry := command.AppendProposal(logentry.NewEntry(0), &command.Proposal{Author: provenance.AuthorOf(ctx), Command: w})
	logentry.SetTime(entry, command.Stamp(time.Since(c.began)), c.Now())
	c.index++
	return c.fsm.Apply(&raft.Log{Index: c.index, Term: 1, Type: raft.LogCommand, Data: entry}).([]command.Result)[0], nil
}

// Do applies a command that must succeed, and returns its revision.
func (c *Cluster) Do(w command.Command) uint64 {
	res, _ := c.Propose(context.Background(), w)
	if !res.OK {
		c.t.Fatalf("%+v: %+v", w, res)
	}
	return res.Revision
}

// Put writes one key, and returns the new revision.
func (c *Cluster) Put(key, value string) uint64 {
	return c.Do(&command.Put{Key: key, Value: []byte(value)})
}

// Read calls fn with the newest state.
func (c *Cluster) Read(_ context.Context, _ command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	v, err := c.View()
	if err != nil {
		return command.ReadInfo{}, err
	}
	defer v.Close()
	return command.ReadInfo{}, fn(v)
}

// JournalChanges implements journal.Source.
func (c *Cluster) JournalChanges(ctx context.Context, after command.PointInTime) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_ = c.WaitRevision(ctx, after.Revision+1)
	return c.ChangesAfter(after)
}

// JournalBase implements journal.Source.
func (c *Cluster) JournalBase(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error {
	return c.Base(ctx, want, begin)
}

// AckJournal implements journal.Source. It accepts the report of an abandoned timeline at once, as a leader
// does. Otherwise it blocks until ctx is done, because no client ever waits for the journal.
func (*Cluster) AckJournal(ctx context.Context, _ string, ack command.JournalAck) (uint64, error) {
	if ack.Abandoned == nil {
		<-ctx.Done()
	}
	return 0, ctx.Err()
}

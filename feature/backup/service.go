package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/tasklease"
	"github.com/holdfast-db/holdfast/store"
)

// Node is the interface to the cluster member that a Service runs in.
type Node interface {
	command.ViewReader
	Propose(ctx context.Context, c command.Command) (command.Result, error)
	tasklease.Leader
	AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error)
	AwaitJournals(ctx context.Context, names []string, need int, revision uint64, wait time.Duration) (have []string)
	ReportWitness(ctx context.Context, w command.Witness) error
	Journals(ctx context.Context) ([]command.Journal, error)
}

// Service provides the backup and journal operations of one node.
type Service struct {
	Node
	state *store.State
	now   func() time.Time
	log   hclog.Logger
	// sorting is a semaphore that limits how many requests sort changes on this node's disk at
	// once.
	sorting chan struct{}
	sharing sharingReport
	self    command.Hello
}

// New returns the backup service of node n. now returns the node's wall clock time.
func New(n Node, state *store.State, now func() time.Time, log hclog.Logger) *Service {
	return &Service{Node: n, state: state, now: now, log: log, sorting: make(chan struct{}, 2)}
}

var (
	readStale      = command.ReadOptions{Mode: command.ReadStale}
	readRecent     = command.ReadOptions{Mode: command.ReadStale, MaxStale: 3 * time.Second}
	readConsistent = command.ReadOptions{Mode: command.ReadConsistent}
)

// rejectionRetry is how long a member waits before it repeats a rejected write, because the leader logs each one.
const rejectionRetry = time.Minute

// isRejection reports whether err says that this member lacks the right to make a write.
func isRejection(err error) bool {
	return errors.Is(err, command.ErrForbidden) || errors.Is(err, command.ErrWrongCertificate)
}

// awaitReadable waits until this node's replica is fresh enough for a read with the options o.
func (s *Service) awaitReadable(ctx context.Context, o command.ReadOptions) error {
	_, err := s.Read(ctx, o, func(command.View) error { return nil })
	return err
}

// JournalChanges implements journal.Source. The freshness that it requires depends on the result. A
// node returns the changes that it has even when it is cut off from the leader. To report that
// there are no further changes, it needs recent contact with the leader. To report that its history
// does not continue from the given point, it needs a consistent read.
func (s *Service) JournalChanges(ctx context.Context, after command.PointInTime) ([]byte, error) {
	if err := s.awaitReadable(ctx, readStale); err != nil {
		return nil, err
	}
	switch own := s.state.Head().Cluster; {
	case command.ShortID(own.ID) != after.Cluster:
		return nil, otherCluster(after.Cluster, command.ShortID(own.ID))
	case own.Epoch < after.Epoch:
		err := command.ErrFenced.With("it is at epoch %d, but this node is at epoch %d; to undo an unwanted rebuild, run holdfast recover --reclaim",
			after.Epoch, own.Epoch)
		err.Message = "a successor of this cluster has taken over the location"
		return nil, err
	}
	poll, cancel := context.WithTimeout(ctx, time.Second)
	_ = s.state.WaitRevision(poll, after.Revision+1) // a timeout is not an error
	cancel()
	if err := s.awaitReadable(ctx, readStale); err != nil {
		return nil, err
	}
	switch page, err := s.state.ChangesAfter(after); {
	case err == nil && len(page) > 0:
		return page, nil
	case err == nil:
		return nil, s.awaitReadable(ctx, readRecent)
	}
	witness := command.Witness{Name: "a backup or journal", Epoch: after.Epoch, Revision: after.Revision, Lineage: after.Lineage}
	if err := s.ReportWitness(ctx, witness); err != nil {
		return nil, err
	}
	if err := s.awaitReadable(ctx, readConsistent); err != nil {
		return nil, err
	}
	page, err := s.state.ChangesAfter(after)
	if errors.Is(err, command.ErrRevisionNotReached) {
		err = command.ErrCompacted.With("the cluster was reverted to before revision %d", after.Revision)
	}
	return page, err
}

// home implements journal.Config.Home.
func (s *Service) home() journal.Home {
	h := journal.Home{Epoch: s.state.Head().Cluster.Epoch, Members: map[string]string{}}
	h.Has = func(at command.PointInTime) bool {
		_, err := s.state.ChangesAfter(at)
		return err == nil
	}
	for _, m := range s.state.Members() {
		h.Members[m.ID] = m.RaftAddr
		if m.Role == command.RoleVoter {
			h.Voters = append(h.Voters, m.ID)
		}
	}
	h.Members[s.self.ID] = s.self.RaftAddr // the table has a new address only later
	return h
}

// AckJournal implements journal.Source. It also records that the journal depends on this node's history.
func (s *Service) AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error) {
	s.state.NoteJournal(name)
	return s.Node.AckJournal(ctx, name, ack)
}

// otherCluster returns the error for a journal that another cluster has written. The files are
// intact, but the error has the code of command.ErrJournal because writers of earlier releases
// check for that code.
func otherCluster(theirs, ours string) error {
	return &command.Error{
		Code: command.ErrJournal.Code, Message: "the location belongs to another cluster",
		Detail: fmt.Sprintf("it contains the files of cluster %s, but this is cluster %s: each cluster needs its own location", theirs, ours),
		Hint:   "choose a new, empty location; the files in this one can still be restored",
	}
}

// JournalBase implements journal.Source.
func (s *Service) JournalBase(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error {
	if err := s.awaitReadable(ctx, readConsistent); err != nil {
		return err
	}
	return s.state.Base(ctx, want, begin)
}

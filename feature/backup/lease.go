package backup

import (
	"context"
	"encoding/json"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/tasklease"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	leaseName = "backup"
	// stopTimeout is how long a node waits for the writer to stop, in case the store hangs.
	stopTimeout = journal.StopLimit + 500*time.Millisecond
)

// leaseReport is the status that the holder of the backup's task lease sends to the leader.
type leaseReport struct {
	Settings *command.BackupSettings
	Check    *command.BackupCheck
}

// Run writes the backup whenever one is configured and the member with the given ID holds the backup's task lease. It
// returns when ctx is done.
func (s *Service) Run(ctx context.Context, self string) {
	// The writer stops without a leader, because there are then no new writes that it could miss.
	task := tasklease.Task{Name: leaseName, Leader: s.Node, Eligible: func() bool {
		return s.awaitReadable(ctx, command.ReadOptions{Mode: command.ReadStale, MaxStale: 10 * time.Second}) == nil
	}}
	next := turn{Service: s, self: self}
	for ctx.Err() == nil {
		changed, stop := s.state.Watch(command.Target{Kind: command.TargetSettings})
		settings, err := s.settings()
		if settings == nil && err == nil {
			next = turn{Service: s, self: self}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		stop()
		if settings != nil {
			if due, restart := next.isDue(ctx, settings); due {
				if lease := task.Acquire(ctx); lease != nil {
					next = turn{Service: s, self: self, failed: s.writeBackup(ctx, lease, settings, restart)}
				}
			}
		}
		if settings != nil || err != nil {
			retry.Sleep(ctx, tasklease.ClaimEvery)
		}
	}
}

// writeBackup runs the journal writer and the nightly check until this node loses the task lease,
// the settings change, or the writer is stuck or lacks the volume and another node could take over.
// restart is as for lacksVolume. If the writer is stuck, writeBackup returns the time at which it gave up.
func (s *Service) writeBackup(ctx context.Context, lease *tasklease.Lease, settings *command.BackupSettings, restart bool) (failed time.Time) {
	p, err := parseSettings(settings)
	if err != nil {
		s.log.Error("this node cannot write the backup", "error", err)
		retry.Sleep(ctx, tasklease.StuckTimeout)
		return
	}

	p.Source, p.Home, p.Scratch, p.Now, p.Log = s, s.home, s.state.Scratch, s.now, s.log
	p.Address = s.self.RaftAddr
	p.HoldsLease = func(ctx context.Context) bool {
		return s.awaitReadable(ctx, readConsistent) == nil && lease.Renew(ctx, nil)
	}
	p.Cluster = s.cluster()
	if settings.Override {
		p.Override = settings.Updated.Format(time.RFC3339Nano)
	}
	if last := s.reportFor(ctx, p.Store); last.Hung {
		p.Hang = last.Problem // the location may hang for every member
	}

	s.log.Info("this node is now writing the backup", "to", settings.To)
	var w *journal.Writer
	var unmounted atomic.Bool
	p.CheckDir = func(ctx context.Context, dir journal.Dir) error {
		if ack, _ := w.Status(); s.lacksVolume(ctx, dir, &ack, restart) {
			unmounted.Store(true)
			return errOtherStorage
		}
		return nil
	}
	w = journal.NewWriter(p.Config)

	var checked atomic.Pointer[command.BackupCheck]
	stop := start(ctx, w.Run, func(ctx context.Context) { s.checkNightly(ctx, &p, w, &checked) })
	defer stop()
	defer func() {
		if next, err := s.settings(); err == nil && next == nil {
			w.Depart(ctx, "", s.state.Revision())
		} else if err == nil && next.To != settings.To {
			w.Depart(ctx, next.To, s.state.Revision())
		}
	}()

	lastProgress, durable := time.Now(), uint64(0)
	for retry.Sleep(ctx, tasklease.ClaimEvery) && !unmounted.Load() {
		var report []byte
		if c := checked.Load(); c != nil {
			report, _ = json.Marshal(leaseReport{settings, c})
		}
		if now, _ := s.settings(); !reflect.DeepEqual(now, settings) || !lease.Renew(ctx, report) {
			return
		}

		hung := w.Hung()
		ack, stuck := w.Status()
		if !stuck || ack.Durable.Revision != durable {
			lastProgress, durable = time.Now(), ack.Durable.Revision
		}
		if (hung || time.Since(lastProgress) > tasklease.StuckTimeout) && len(s.state.Members()) > 1 {
			s.log.Warn("backup is making no progress on this node; letting another node write it", "because", ack.Problem)
			_, _ = s.AckJournal(ctx, p.Name, ack) // the writer may not have reported the cause yet
			return time.Now()
		}
	}
	return
}

// cluster returns the short ID of the cluster.
func (s *Service) cluster() string { return command.ShortID(s.state.Head().Cluster.ID) }

// start runs each function in its own goroutine. stop cancels their context and waits up to
// stopTimeout for them to return.
func start(ctx context.Context, all ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, run := range all {
		running.Go(func() { run(ctx) })
	}
	return sync.OnceFunc(func() {
		cancel()
		waiting, ended := context.WithCancel(context.Background())
		go func() { running.Wait(); ended() }()
		retry.Sleep(waiting, stopTimeout)
	})
}

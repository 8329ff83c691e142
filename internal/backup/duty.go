package backup

import (
	"context"
	"encoding/json"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	leaseName = "backup"
	// A node that has not been able to write for stuckLimit lets others try for yieldFor.
	stuckTimeout = 30 * time.Second
	yieldPeriod  = 12 * time.Second
	// stopTimeout is how long a node waits for a store that hangs when it ends the work.
	stopTimeout = 3 * time.Second
)

// leaseReport is what the holder of the duty leaves with the leader.
type leaseReport struct {
	Settings *command.BackupSettings
	Check    *command.BackupCheck
}

// Run writes the backup whenever there are settings for one and the duty falls to this node, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for ctx.Err() == nil {
		changed, stop := s.state.Watch(command.Target{Kind: command.TargetSettings})
		settings, err := s.settings()
		if settings == nil && err == nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		stop()
		if settings != nil && s.claimLease(ctx, nil) {
			s.writeBackup(ctx, settings)
		}
		if settings != nil || err != nil {
			retry.Sleep(ctx, time.Second)
		}
	}
}

// claimLease asks for the duty if this node's copy is up to date.
func (s *Service) claimLease(ctx context.Context, report []byte) bool {
	if s.awaitReadable(ctx, command.ReadOptions{Mode: command.ReadStale, MaxStale: 10 * time.Second}) != nil {
		return false
	}
	held, _ := s.Claim(ctx, leaseName, report) // without a leader nothing is written that could be missed
	return held
}

// writeBackup does the work for as long as this node has the duty and the settings stay.
func (s *Service) writeBackup(ctx context.Context, settings *command.BackupSettings) {
	p, err := parseSettings(settings)
	if err != nil {
		s.log.Error("this node cannot write the backup", "error", err)
		retry.Sleep(ctx, stuckTimeout)
		return
	}
	p.Source, p.Scratch, p.Now, p.Log = s, s.state.Scratch, s.now, s.log
	if p.Cluster = s.cluster(); settings.Override {
		p.Override = settings.Updated.Format(time.RFC3339Nano)
	}
	s.log.Info("this node writes the backup", "to", settings.To)
	w := journal.NewWriter(p.Config)
	var checked atomic.Pointer[command.BackupCheck]
	stop := start(ctx, w.Run, func(ctx context.Context) { s.checkNightly(ctx, &p, w, &checked) })
	defer stop()
	lastProgress, durable := time.Now(), uint64(0)
	for retry.Sleep(ctx, time.Second) {
		var report []byte
		if c := checked.Load(); c != nil {
			report, _ = json.Marshal(leaseReport{settings, c})
		}
		if now, _ := s.settings(); !reflect.DeepEqual(now, settings) || !s.claimLease(ctx, report) {
			return
		}
		if ack, stuck := w.Status(); !stuck || ack.Durable.Revision != durable {
			lastProgress, durable = time.Now(), ack.Durable.Revision
		} else if time.Since(lastProgress) > stuckTimeout && len(s.state.Members()) > 1 {
			s.log.Warn("this node leaves the backup to others", "because", ack.Problem)
			stop()
			retry.Sleep(ctx, yieldPeriod)
			return
		}
	}
}

// cluster returns the short ID of the cluster.
func (s *Service) cluster() string { return command.ShortID(s.state.Head().Cluster.ID) }

// start runs functions until stop is called.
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

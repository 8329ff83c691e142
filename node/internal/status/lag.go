package status

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	lagInterval = 10 * time.Second
	lagSamples  = int(time.Hour / lagInterval)
)

// lagLog keeps the last hour of staleness samples for the replicas in memory.
type lagLog struct {
	mu      sync.Mutex
	samples []lagSample // oldest first; guarded by mu
}

type lagSample struct {
	at        time.Time
	staleness map[string]int64 // in milliseconds, by member name
}

func (l *lagLog) add(s lagSample) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.samples = append(l.samples[max(0, len(l.samples)+1-lagSamples):], s)
}

// History returns the samples as one series per member, with -1 for each missing sample.
func (l *lagLog) History() nodestatus.LagHistory {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := nodestatus.LagHistory{Times: make([]int64, len(l.samples)), Staleness: map[string][]int64{}}
	for i, s := range l.samples {
		h.Times[i] = s.at.Unix()
		for name, age := range s.staleness {
			if h.Staleness[name] == nil {
				h.Staleness[name] = slices.Repeat([]int64{-1}, len(l.samples))
			}
			h.Staleness[name][i] = age
		}
	}
	return h
}

// RecordLag periodically samples the staleness of replicas until ctx is done. own returns this
// node's staleness in milliseconds. Each voter records all members, so that the history survives a
// change of leader. A learner records only itself, which causes no traffic between sites.
func (re *Reporter) RecordLag(ctx context.Context, own func() int64) {
	retry.Every(ctx, lagInterval, func() {
		sample := lagSample{at: time.Now(), staleness: map[string]int64{re.Cfg.Self.Name: own()}}
		var sites []command.Site
		if re.cluster.Votes() {
			sites, _, _ = re.Sites(ctx) // an error leaves a gap in the history
		}
		for _, site := range sites {
			for _, s := range site.Servers {
				if s.Lag.Seconds >= 0 {
					sample.staleness[s.Name] = int64(s.Lag.Seconds * 1000)
				}
			}
		}
		re.LagLog.add(sample)
	})
}

// LagHistory returns the leader's lag samples of the last hour, or this node's own if no leader
// responds.
func (re *Reporter) LagHistory(ctx context.Context) nodestatus.LagHistory {
	var h nodestatus.LagHistory
	if re.router.AskLeaderBriefly(ctx, peerproto.MethodLag, &h) {
		return h
	}
	return re.LagLog.History()
}

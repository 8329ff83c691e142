package journal

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Source is the cluster that a Writer follows. The HTTP client implements it for external journals,
// and a node implements it for the cluster's own backup.
type Source interface {
	// JournalChanges returns the next page of history after the given point, or an empty page if
	// nothing changes for a second. It returns command.ErrCompacted if the cluster's history does
	// not continue from that point, and command.ErrJournal if the point belongs to another cluster.
	JournalChanges(ctx context.Context, after command.PointInTime) ([]byte, error)
	JournalBase(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error
	// AckJournal reports the journal's status, and returns the revision that clients are waiting
	// for the journal to store. It returns as soon as that revision is ahead of the journal, and
	// otherwise after a second.
	AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error)
}

// These are the defaults for Config.Interval and Config.BaseEvery.
const (
	DefaultInterval  = time.Second
	DefaultBaseEvery = 24 * time.Hour
)

// Config configures a Writer.
type Config struct {
	Name       string
	Source     Source
	Store      Store
	Recipients Recipients
	// IdentityFile, if it is set, has the keys with which the writer can read its encrypted files.
	IdentityFile string
	// Interval is how long changes are collected into one segment. The segment is written sooner if
	// a client is waiting for one of its changes.
	Interval time.Duration
	// BaseEvery is the time between bases. Keep is how long each point in time stays restorable, or
	// 0 to keep everything.
	BaseEvery, Keep time.Duration
	// Cluster is the short ID of the source's cluster, if the caller knows it.
	Cluster string
	// Override, unless it is empty, lets the writer take over a location that has another writer or a stronger policy.
	// It is an ID that works once at a location.
	Override string
	// CheckDir, if it is set, is called each time before the writer creates or resumes a journal in a directory.
	// An error keeps the writer from doing so.
	CheckDir func(context.Context, Dir) error
	// Home, Address and HoldsLease are set if the writer runs in a member. HoldsLease asks the leader.
	Home       func() Home
	Address    string
	HoldsLease func(context.Context) bool
	// Hang is the problem of an earlier writer that has hung. This writer reports it until it has shown that it can
	// write and maintain the location.
	Hang string
	// Scratch returns the place where a base is spooled until it is complete. If it is nil, the
	// system's temporary directory is used.
	Scratch func() (disk.Scratch, error)
	// Now returns the wall clock time. If it is nil, time.Now is used.
	Now func() time.Time
	Log hclog.Logger
}

// Policy returns the policy of a writer that has this configuration and follows the given cluster.
func (c *Config) Policy(cluster string) Policy {
	return Policy{Cluster: cluster, Writer: c.Name, Keep: c.Keep, Encrypted: len(c.Recipients) > 0}
}

const (
	// gatherPause is the pause between two requests for changes while no client is waiting. It
	// saves the node from serving one request per write.
	gatherPause = 50 * time.Millisecond
	retryPause  = 500 * time.Millisecond
)

// Writer follows a cluster's changes and writes them to a journal.
type Writer struct {
	cfg Config
	// wanted is the revision that clients are waiting for the journal to store. The signal
	// wantedRaised fires when that revision is ahead of the journal, and the signal advanced fires
	// when the writer's status changes.
	wanted                 atomic.Uint64
	wantedRaised, advanced wake.Signal
	acked                  wake.Signal // fires when the leader has responded to a report
	stoodBy                bool        // the writer waits for another cluster; only Run uses it
	wantsBase              atomic.Bool
	mustReload             atomic.Bool // a file may be corrupt, so no write is confirmed until resume has run
	abortFailed            atomic.Bool // the last attempt to abort interrupted uploads failed
	// firstSeen records when each hold file and temporary file was first listed with its current
	// size. Only maintenance uses it.
	firstSeen map[Object]time.Time
	// undeletable is the name of a redundant file whose deletion the store has rejected. Only
	// maintenance uses it.
	undeletable string
	// reported is the lineage for which reportLocks last succeeded.
	reported string
	// adopted is the lineage at which the journal ended when it had no manifest, so later files may have been lost.
	adopted string
	// urgent is the last revision that needsLongerPause, and recorded the last that advanceEnd has handled.
	urgent   atomic.Uint64
	recorded uint64
	movedTo  atomic.Pointer[string] // set by Depart

	mu       sync.Mutex
	ack      command.JournalAck   // guarded by mu
	growing  bool                 // guarded by mu: the last interval of ack.Coverage ends at ack.Durable
	listed   *Catalog             // guarded by mu: the catalog that ack describes; initially nil
	lastBase string               // guarded by mu: the name of the base that this writer has written last
	corrupt  []string             // guarded by mu: files that are excluded from the coverage
	checked  bool                 // guarded by mu: the list w.corrupt comes from a check, not from the manifest
	states   map[string]fileState // guarded by mu: by file name
	problems [parts]problem       // guarded by mu
}

// part identifies one of the writer's activities. Each part fails and recovers independently, and
// has its own entry in Writer.problems.
type part int

const (
	partStore part = iota
	partSource
	partMaintenance
	partInherited // Config.Hang
	partPlacement // a problem that does not keep the writer from working
	partAck
	parts
)

// problem is the latest failure of a part. The zero value means that the part works.
type problem struct {
	text string
	hang bool
}

// NewWriter returns a Writer for cfg. The Writer does nothing until Run is called.
func NewWriter(cfg Config) *Writer {
	cfg.Interval, cfg.BaseEvery = cmp.Or(cfg.Interval, DefaultInterval), cmp.Or(cfg.BaseEvery, DefaultBaseEvery)
	if cfg.Scratch == nil {
		cfg.Scratch = func() (disk.Scratch, error) { return disk.Scratch{}, nil }
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Log == nil {
		cfg.Log = hclog.NewNullLogger()
	}
	return &Writer{
		cfg:      cfg,
		states:   map[string]fileState{},
		ack:      command.JournalAck{Location: cfg.Store.String()},
		problems: [parts]problem{partInherited: {cfg.Hang, cfg.Hang != ""}},
	}
}

// Rebase asks the writer to add a base soon, so that the newest points in time no longer depend on
// any existing file.
func (w *Writer) Rebase() { w.wantsBase.Store(true) }

// errReload means that the files are not as the writer left them. The writer must read the location
// again before it continues.
var errReload = errors.New("the journal's files changed unexpectedly while it was being written")

// Run follows the cluster until ctx is done. It retries after every failure, and reports failures
// to the cluster.
func (w *Writer) Run(ctx context.Context) {
	var acking sync.WaitGroup
	defer acking.Wait()
	ctx = w.watch(ctx, partStore)
	acking.Go(func() { w.acknowledge(ctx) })
	defer w.recordEnd(outlast(ctx, StopLimit))
	for ctx.Err() == nil {
		if err := w.resume(ctx); !errors.Is(err, errReload) {
			w.recordResult(ctx, partStore, err)
			retry.Sleep(ctx, 2*retryPause)
		}
	}
}

// recordEnd updates the manifest when the writer stops. If that fails, the manifest merely lags behind the files.
func (w *Writer) recordEnd(ctx context.Context) {
	if ack, _ := w.Status(); ack.Durable.Revision == 0 {
		return
	}
	if v, err := w.inspect(ctx, ""); err == nil && v.newest() != nil && w.owns(v.manifest) {
		_ = w.renewClaim(ctx, &v)
	}
}

// resume reads the location and continues writing where the files end, or starts a new timeline if
// it cannot. Changes that the store has lost are therefore fetched again, as long as history has
// them.
func (w *Writer) resume(ctx context.Context) error {
	_ = step(ctx, opening)
	if dir, ok := w.cfg.Store.(Dir); ok {
		if w.cfg.CheckDir != nil {
			if err := w.cfg.CheckDir(ctx, dir); err != nil {
				return err
			}
		}
		if err := dir.Make(); err != nil {
			return disk.ExplainSandbox(err)
		}
	}

	w.mustReload.Store(false)
	w.recordResult(ctx, partPlacement, CheckPlacement(w.cfg.Store))
	v, err := w.inspect(ctx, "")
	if err == nil {
		err = w.checkDuplicateCluster(ctx, &v)
	}
	if err == nil {
		err = w.reportMissingEnd(ctx, &v)
	}
	if err == nil {
		err = w.reportDeparture(ctx, &v)
	}
	if err == nil {
		err = w.fillGaps(ctx, &v)
	}
	if err != nil {
		return err
	}

	w.wanted.Store(0)
	c, s := v.Catalog, v.newest()
	if s == nil {
		w.update(func(a *command.JournalAck) { *a = command.JournalAck{Location: a.Location} })
		return w.beginTimeline(ctx, &v)
	}
	if err := w.renewClaim(ctx, &v); err != nil {
		return err
	}

	w.update(func(a *command.JournalAck) {
		a.Since, a.Durable = s.First().Revision, s.Last
		w.updateStatus(c)
	})

	g, following := errgroup.WithContext(ctx)
	pages := make(chan page, 8)
	g.Go(func() error { w.fetch(following, s.Last, pages); return nil })
	g.Go(func() error { w.answerRollCalls(w.watch(following, partMaintenance)); return nil })
	g.Go(func() error { return w.write(following, c, pages) })
	g.Go(func() error { return w.maintain(w.watch(following, partMaintenance), s.Timeline) })
	if err = g.Wait(); !errors.Is(err, command.ErrCompacted) {
		if errors.Is(err, errReload) {
			w.cfg.Log.Warn("files are missing or corrupt, or another writer has used the location; reading it again")
		}
		if ctx.Err() == nil && !errors.Is(err, command.ErrJournal) {
			// A full store makes each run fail before maintenance starts, so delete expired files
			// here to free space.
			_ = cmp.Or(w.expire(ctx, c), w.sweep(ctx))
		}
		return err
	}

	if err := w.reportLocks(ctx); err != nil {
		return err
	}
	w.cfg.Log.Warn("starting a new timeline, because the cluster was restored or its history no longer reaches the last backed-up revision", "because", err)
	return w.beginTimeline(ctx, &v)
}

func (w *Writer) beginTimeline(ctx context.Context, c *locationState) error {
	began := time.Now()
	want := command.BaseRequest{Earliest: len(c.files) > 0}
	if s := c.newest(); s != nil {
		want.After = s.Last
	}
	err := w.addBase(ctx, want, func(base command.Base) (Timeline, error) {
		t := Timeline{Epoch: base.Epoch, Number: 1, Start: base.Revision}
		for _, f := range c.files {
			if f.To.Cluster != base.Cluster || f.Timeline.Epoch > base.Epoch {
				return t, command.ErrJournal.With("the journal belongs to cluster %s in epoch %d, but this is cluster %s in epoch %d",
					f.To.Cluster, f.Timeline.Epoch, base.Cluster, base.Epoch)
			}
			t.Number = max(t.Number, f.Timeline.Number+1)
		}
		// Another writer may have claimed the location while the snapshot was being taken.
		now, err := w.inspect(ctx, base.Cluster)
		if err != nil {
			return t, err
		}
		if m := now.manifest; m != nil && m.Cluster != base.Cluster {
			m.End = nil
		} else if m != nil && m.End != nil && c.describeMissingEnd() != "" { // never reuse a lost timeline's number
			t.Number = max(t.Number, m.End.Timeline.Number+1)
		}
		return t, w.claim(ctx, &now, base.Cluster)
	})
	if err != nil && !errors.Is(err, errReload) { // back off, because snapshots are expensive for the node
		w.recordResult(ctx, partStore, err)
		_ = step(ctx, idle)
		retry.Sleep(ctx, time.Since(began))
	}
	return cmp.Or(err, errReload)
}

func (w *Writer) addBase(ctx context.Context, want command.BaseRequest, place func(command.Base) (Timeline, error)) error {
	// Check that the store accepts writes first, so that a broken store does not cost the cluster a
	// snapshot on each attempt.
	probe := tempPrefix + rand.Text()
	if err := putBytes(ctx, w.cfg.Store, probe, []byte(segmentMagic)); err != nil {
		return err
	}
	_ = w.cfg.Store.Delete(ctx, probe) // if this fails, maintenance deletes it
	_ = step(ctx, snapshotting)
	tmp, err := w.cfg.Scratch()
	if err != nil {
		return err
	}
	f, err := storeBaseSnapshot(ctx, w.cfg.Store, tmp, w.cfg.Recipients, func(f *File, out io.Writer) error {
		var base command.Base
		err := w.cfg.Source.JournalBase(ctx, want, func(b command.Base) io.Writer { base = b; return io.MultiWriter(out, meter{ctx, snapshotting}) })
		f.From, f.To = base.Follows, base.Moment
		if err == nil {
			f.Timeline, err = place(base)
		}
		return err
	})
	if err == nil && f.Encrypted {
		err = putBytes(ctx, w.cfg.Store, w.cfg.Recipients.markerName(&f), nil)
	}
	if err == nil {
		w.noteWritten(f)
		w.update(func(*command.JournalAck) { w.lastBase = f.Name })
		w.cfg.Log.Info("wrote a base snapshot", "revision", f.To.Revision, "bytes", f.Size, "to", w.cfg.Store.String())
	}
	return err
}

// page holds verified changes, possibly none, or the error that ends the stream of changes.
type page struct {
	changes []byte
	to      command.PointInTime
	end     error
}

// fetch requests the cluster's changes that follow the given point, and sends them to the channel
// pages. It returns when ctx is done or the cluster cannot continue the journal.
func (w *Writer) fetch(ctx context.Context, at command.PointInTime, pages chan<- page) {
	for ctx.Err() == nil {
		changes, err := w.cfg.Source.JournalChanges(ctx, at)
		if err == nil {
			at, err = store.ReadPage(changes, at, math.MaxUint64, func(c *command.Change) error {
				if needsLongerPause(c) {
					w.urgent.Store(c.At.Revision)
				}
				return nil
			}, nil)
		}
		if err != nil && !errors.Is(err, command.ErrCompacted) && !errors.Is(err, command.ErrJournal) {
			w.recordResult(ctx, partSource, err)
			retry.Sleep(ctx, retryPause)
			continue
		}
		w.recordResult(ctx, partSource, nil)
		select {
		case pages <- page{changes, at, err}:
		case <-ctx.Done():
		}
		if err != nil {
			return
		}
		raised := w.wantedRaised.Wait()
		if len(changes) < blockSize && w.wanted.Load() <= at.Revision {
			retry.SleepOr(ctx, gatherPause, raised)
		}
	}
}

// write collects pages into segments that extend the newest span of c, and stores them.
func (w *Writer) write(ctx context.Context, c *Catalog, pages <-chan page) (end error) {
	s, watch := c.newest(), watchDir(w.cfg.Store, c, w.suspect)
	defer watch.close()
	segment := newSegment(s.Last, w.cfg.Recipients)
	var due <-chan time.Time
	last := outlast(ctx, stopGrace) // a stopping writer stores its last changes

	for late := false; ; {
		_ = step(ctx, reading)
		// An idle writer gets here too, because it receives an empty page every second.
		if err := w.checkFiles(ctx, watch, segment.from.Revision, false); err != nil {
			return err
		}

		raised := w.wantedRaised.Wait()
		awaited := w.wanted.Load() > segment.from.Revision && len(pages) == 0
		urgent := late || awaited || end != nil
		if !segment.empty() && (urgent || segment.full()) {
			// Check that the base still exists. A location that was emptied or has lost its volume
			// would accept a segment that could never be restored.
			if p, ok := w.cfg.Store.(prober); ok && p.isMissing(ctx, s.base(s.Last.Revision).Name) {
				retry.Sleep(ctx, gatherPause)
				return errReload
			}
			if err := w.put(last, segment, s.Timeline, watch); err != nil {
				return err
			}
			due, late = nil, false
		}
		if end != nil {
			return end
		}

		_ = step(ctx, idle)
		select {
		case p := <-pages:
			end = p.end
			if err := segment.add(p.changes, p.to); err != nil {
				return err
			}
			if segment.empty() && end == nil {
				w.recordResult(ctx, partStore, nil) // the journal is caught up
			} else if due == nil {
				due = time.After(w.cfg.Interval)
			}
		case <-due:
			late = true
		case <-raised:
		case <-ctx.Done():
			end = ctx.Err()
		}
	}
}

// checkFiles is like watch.check, but also returns errReload if a file may be corrupt.
func (w *Writer) checkFiles(ctx context.Context, watch *dirWatch, revision uint64, wrote bool) error {
	if err := watch.check(ctx, revision, wrote); err != nil || !w.mustReload.Load() {
		return err
	}
	return errReload
}

// put writes a segment and updates the status.
func (w *Writer) put(ctx context.Context, segment *segmentBuilder, t Timeline, watch *dirWatch) error {
	f, err := segment.put(ctx, w.cfg.Store, t)
	if err == nil {
		w.noteWritten(f)
		err = w.checkFiles(ctx, watch, f.To.Revision, true)
	}
	if err == nil {
		w.recordResult(ctx, partStore, nil)
		w.update(func(a *command.JournalAck) { a.Durable, a.Files, a.Bytes = f.To, a.Files+1, a.Bytes+uint64(f.Size) })
	}
	return err
}

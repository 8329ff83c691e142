//go:build linux

package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The keys of a succession, which every edge holds.
const (
	steadyKey = workload.CanaryFolder + "steady"
	keptLock  = workload.CanaryFolder + "kept-lock"
	lostLock  = workload.CanaryFolder + "lost-lock"
)

// successionClients uses a cluster during a succession, and checks the responses.
type successionClients struct {
	c         *Cluster
	succeeded atomic.Bool            // set while no voter runs, before the successor starts
	off       atomic.Pointer[member] // the survivor that has crashed, if any

	writes []ackedWrite         // belongs to write until that returns
	grants map[string]lockGrant // the latest of each lock

	mu    sync.Mutex
	found map[string]string // the first anomaly of each kind
}

type ackedWrite struct {
	key         string
	revision    uint64
	bySuccessor bool
}

type lockGrant struct {
	token uint64
	until time.Time // the holder relies on the lock until then
}

func (s *successionClients) report(kind, format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.found[kind] = cmp.Or(s.found[kind], "succession: "+kind+": "+fmt.Sprintf(format, args...))
}

func (s *successionClients) failures() []string { return slices.Sorted(maps.Values(s.found)) }

func (s *successionClients) at(members ...*member) *client.Client {
	cfg := client.Config{HTTP: s.c.operator}
	for _, m := range members {
		cfg.Addresses = append(cfg.Addresses, at(m.Name, httpPort))
	}
	kv, _ := client.New(cfg) // the addresses are valid
	return kv
}

// write creates one key after another, at each voter in turn. A key's value is its name.
func (s *successionClients) write(ctx context.Context, voters []*member) {
	for i := 0; retry.Sleep(ctx, 300*time.Millisecond); i++ {
		key := fmt.Sprint(workload.CanaryFolder, i)
		limited, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, meta, err := s.at(voters[i%len(voters)]).Put(limited, key, []byte(key))
		cancel()
		if err == nil {
			s.writes = append(s.writes, ackedWrite{key, meta.Index, s.succeeded.Load()})
		}
	}
}

// read requires a survivor to serve every read, unless it has crashed.
func (s *successionClients) read(ctx context.Context, m *member) {
	for retry.Sleep(ctx, 100*time.Millisecond) {
		wasOff := s.off.Load() == m
		if err := s.readSteadyKey(ctx, m); err != nil && ctx.Err() == nil && !wasOff && s.off.Load() != m {
			s.report("read failed", "%s at %s: %v", m.Name, time.Now().UTC().Format(time.StampMilli), err)
		}
	}
}

// readSteadyKey sends a single request, because the Go client's retries would hide an outage.
func (s *successionClients) readSteadyKey(ctx context.Context, m *member) error {
	a, err := s.c.client(m).Do(ctx, http.MethodGet, workload.Key(steadyKey)+"?raw", nil)
	if err == nil && string(a.Body) != steadyKey {
		err = fmt.Errorf("status %d: %.200s", a.Status, a.Body)
	}
	return err
}

func (s *successionClients) list(ctx context.Context, m *member, mode client.ReadOption) (map[string]command.Record, error) {
	all := map[string]command.Record{}
	records, _, err := s.at(m).List(ctx, workload.CanaryFolder, mode)
	for _, r := range records {
		all[r.Key] = r
	}
	return all, err
}

// lock tries to acquire a lock for a new session, which is never renewed, and compares the grant with the previous one.
func (s *successionClients) lock(ctx context.Context, voters []*member, key string, ttl time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, ttl/3)
	defer cancel()
	kv, until := s.at(voters...), time.Now().Add(ttl)
	id, _, err := kv.CreateSession(ctx, client.Session{TTL: ttl.String()})
	if err != nil {
		return err
	}
	ok, meta, err := kv.Put(ctx, key, []byte(key), client.Acquire(id))
	if err != nil || !ok {
		return cmp.Or(err, fmt.Errorf("%s is held", key))
	}
	previous := s.grants[key]
	if left := time.Until(previous.until); left > 0 {
		s.report("two holders", "%s was granted %v before its holder stopped", key, left)
	}
	if meta.Index <= previous.token {
		s.report("token reused", "%s has token %d after %d", key, meta.Index, previous.token)
	}
	s.grants[key] = lockGrant{meta.Index, until}
	return nil
}

// checkWrites verifies that revisions only rose, and that the cluster lacks exactly the old home site's writes after the fork.
func (s *successionClients) checkWrites(final map[string]command.Record, fork uint64) {
	var previous ackedWrite
	for _, w := range s.writes {
		if w.revision <= previous.revision {
			s.report("revision reused", "%+v follows %+v", w, previous)
		}
		p, has := final[w.key]
		if kept := w.bySuccessor || w.revision <= fork; kept && string(p.Value) != w.key {
			s.report("lost", "%+v, with the fork at %d", w, fork)
		} else if !kept && has {
			s.report("applied unasked", "%+v, with the fork at %d", w, fork)
		}
		previous = w
	}
	if !previous.bySuccessor {
		s.report("no progress", "the successor has acknowledged no write")
	}
}

// checkSetAside verifies that a survivor has saved all keys that it had after the fork, and nothing if it was behind the fork.
func (s *successionClients) checkSetAside(m *member, had map[string]command.Record, fork uint64, beyond bool) error {
	saved := map[string][]byte{}
	files, _ := filepath.Glob(filepath.Join(m.cfg.DataDir, "set-aside-*.jsonl")) // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		for line := range bytes.Lines(text) {
			var change struct {
				Key   string
				Value []byte
			}
			if err := json.Unmarshal(line, &change); err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			saved[change.Key] = change.Value
		}
	}
	if beyond != (len(files) > 0) {
		s.report("wrong side", "%s has the files %v, and beyond the fork is %v", m.Name, files, beyond)
	}
	for key, p := range had {
		if p.ModifyRevision > fork && !bytes.Equal(saved[key], p.Value) {
			s.report("not set aside", "%s had %s at revision %d, with the fork at %d", m.Name, key, p.ModifyRevision, fork)
		}
	}
	return nil
}

package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// Backups is a workload that backs the cluster up into a journal. The journal's storage is slow and
// sometimes fails, and the journal writer is restarted repeatedly. Each write sets one key, deletes
// another, and creates a marker key with the write's name, so a restored state shows which writes
// it contains.
//
// It checks that a restored revision contains exactly the writes up to that revision, that a write
// acknowledged as journaled was in the journal at that time and stays there, and that the journal
// is intact and caught up at the end.
type Backups struct {
	// rewound is set if the cluster has legitimately lost writes. Only the properties of the
	// journal itself are then checked.
	rewound bool
	files   journaltest.Memory
}

// NewBackups returns a new Backups workload.
func NewBackups() *Backups { return &Backups{} }

// Name implements Workload.
func (*Backups) Name() string { return "backups" }

type (
	backupWrite   struct{ Name, Sets, Deletes string }
	backupWritten struct {
		Index     uint64
		Journaled bool
	}
	// restoredRevision is the state at one revision, as restored from the journal. Any revisions
	// between the fields Follows and First, both exclusive, were lost when a former home site was
	// replaced.
	restoredRevision struct {
		Revision, Follows, First uint64
		Writes                   map[string]uint64
		Keys                     map[string]string
	}
	// journaledWrites maps the name of each write in the journal to its revision.
	journaledWrites map[string]uint64
)

// JournalName is the name of the journal that Backups writes.
const JournalName = "judged"

const backupTraces = "backups/made/"

// byHost is an http.RoundTripper that sends each request through the transport of the node that it
// addresses.
type byHost []*Node

func (nodes byHost) RoundTrip(r *http.Request) (*http.Response, error) {
	n := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return strings.HasSuffix(n.URL, "/"+r.URL.Host) })]
	return cmp.Or(n.Client.Transport, http.DefaultTransport).RoundTrip(r)
}

// follow runs a journal writer until ctx is done. The last argument is the index of the member that
// the writer tries first.
func (b *Backups) follow(ctx context.Context, e *Env, first int) {
	cfg := client.Config{HTTP: &http.Client{Transport: byHost(e.Nodes)}, Timeout: 3 * time.Second}
	members := e.Members()
	for i := range members {
		cfg.Addresses = append(cfg.Addresses, members[(first+i)%len(members)].URL)
	}
	c, _ := client.New(cfg)
	journal.NewWriter(journal.Config{Name: JournalName, Source: c, Store: &b.files, BaseEvery: 4 * time.Second}).Run(ctx)
}

// Setup implements Workload. It returns once the journal has caught up.
func (b *Backups) Setup(ctx context.Context, e *Env) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	var following sync.WaitGroup
	defer following.Wait()
	defer cancel()
	following.Go(func() { b.follow(ctx, e, 0) })
	for i := 0; ; i++ {
		a, err := e.Nodes[i%len(e.Members())].Do(ctx, http.MethodPut, Key("backups/level")+"?journaled=judged&wait=1s", nil)
		if a.Header.Get("X-Holdfast-Journaled") != "" {
			return nil
		}
		if !retry.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("the journal does not catch up: %d %q, %v", a.Status, a.Body, err)
		}
	}
}

// Clients implements Workload.
func (b *Backups) Clients(ctx context.Context, e *Env) {
	var calls atomic.Uint64
	b.files.Before(func(following context.Context, _, _ string) error {
		n := calls.Add(1)
		retry.Sleep(following, time.Duration(n%7)*5*time.Millisecond)
		if n%41 == 0 {
			return syscall.ENOSPC
		}
		return ctx.Err()
	})
	defer b.files.Before(nil)
	e.each(e.Clients+1, func(id int) {
		r := e.Rand(b.Name(), id)
		for id == e.Clients && ctx.Err() == nil {
			life, cancel := context.WithTimeout(ctx, time.Duration(1+r.IntN(15))*time.Second)
			b.follow(life, e, r.IntN(len(e.Nodes)))
			cancel()
		}
		e.loop(ctx, r, e.Nodes, func(n *Node, seq int) bool {
			w := backupWrite{fmt.Sprintf("%d.%d", id, seq), fmt.Sprint("backups/key/", r.IntN(6)), fmt.Sprint("backups/key/", r.IntN(12))}
			return b.write(ctx, e, n, id, w, r.IntN(4) == 0 && !n.Edge) == history.Decided
		})
	})
}

func (b *Backups) write(ctx context.Context, e *Env, n *Node, id int, w backupWrite, waits bool) history.Outcome {
	path := "/v1/txn"
	if waits {
		path += "?journaled=judged&wait=500ms"
	}
	value, _ := json.Marshal([]byte(w.Name))
	p := e.History.Call(history.Op{Workload: b.Name(), Client: id, Node: n.Name, Name: "write", In: w})
	a, err := n.Do(ctx, http.MethodPut, path, fmt.Appendf(nil,
		`[{"KV":{"Verb":"delete","Key":%q}},{"KV":{"Verb":"set","Key":%q,"Value":%s}},{"KV":{"Verb":"set","Key":%q}}]`, w.Deletes, w.Sets, value, backupTraces+w.Name))
	confirmed := waits && a.Status == http.StatusOK
	if a.Header.Get("X-Holdfast-Await") == "timeout" && a.Status == http.StatusGatewayTimeout {
		a.Status = http.StatusOK // the write is committed
	}
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		index, err := a.Index()
		out := backupWritten{index, confirmed}
		if out.Journaled {
			c, _ := journal.List(ctx, journaltest.With(b.files.Files()))
			if !slices.ContainsFunc(c.Spans, func(s journal.Span) bool { return s.First().Revision <= index && index <= s.Last.Revision }) {
				err = fmt.Errorf("revision %d is said to be journaled before a file has it", index)
			}
		}
		return out, err
	})
}

// Finish implements Workload. It verifies the whole journal, and restores the first, the last and
// some random revisions of each span.
func (b *Backups) Finish(ctx context.Context, e *Env) error {
	if !b.rewound {
		if err := b.Setup(ctx, e); err != nil {
			return err
		}
	}
	r, err := journal.Open(ctx, &b.files, nil)
	if err != nil {
		return err
	}
	defer r.Close()
	if v, err := r.Verify(ctx); err != nil || len(v.Faults) > 0 {
		return fmt.Errorf("the journal is not whole: %q, %v", v.Faults, err)
	}
	record := func(out any) {
		e.History.Call(history.Op{Workload: b.Name(), Client: e.Clients, Name: "restore"}).Decided(out)
	}
	all, chance := journaledWrites{}, e.Rand(b.Name(), -1)
	for i := range r.Spans {
		s := &r.Spans[i]
		first, last := s.First().Revision, s.Last.Revision
		revisions := []uint64{first, last}
		for range 8 / len(r.Spans) {
			revisions = append(revisions, first+chance.Uint64N(last-first+1))
		}
		for _, revision := range revisions {
			m, err := restoreRevision(ctx, r, s, revision)
			if err != nil {
				return err
			}
			maps.Copy(all, m.Writes)
			if !b.rewound {
				record(m)
			}
		}
	}
	record(all)
	return nil
}

func restoreRevision(ctx context.Context, r *journal.Reader, s *journal.Span, revision uint64) (restoredRevision, error) {
	m := restoredRevision{revision, s.Bases[0].From, s.First().Revision, map[string]uint64{}, map[string]string{}}
	p := journal.Point{Span: s,
		Revision: revision}
	var snapshot bytes.Buffer
	if _, err := r.WriteSnapshot(ctx, &snapshot, p, new("backups/"), nil, disk.Scratch{}); err != nil {
		return m, err
	}
	_, err := snapfile.Read(&snapshot, func(rec command.Record) error {
		if name, ok := strings.CutPrefix(rec.Key, backupTraces); ok {
			m.Writes[name] = rec.ModifyRevision
		} else if rec.Key != "backups/level" {
			m.Keys[rec.Key] += string(rec.Value) // concatenate, so that a duplicate key is detected
		}
		return nil
	})
	return m, err
}

// Check implements Workload.
func (*Backups) Check(ops []history.Op) []Anomaly {
	found, writes := broken(ops), map[string]history.Op{}
	for _, o := range ops { // the restores come after all writes
		if w, ok := o.In.(backupWrite); ok {
			writes[w.Name] = o
		}
		switch out := o.Out.(type) {
		case restoredRevision:
			found = append(found, out.check(writes)...)
		case journaledWrites:
			for name, w := range writes {
				if written, _ := w.Out.(backupWritten); written.Journaled && out[name] != written.Index {
					found = append(found, anomaly("not journaled", "it has waited for the journal, which lacks it", w))
				}
			}
		}
	}
	return found
}

func (m *restoredRevision) check(writes map[string]history.Op) (found []Anomaly) {
	at := fmt.Sprintf("revision %d as restored", m.Revision)
	for name, w := range writes {
		if out, ok := w.Out.(backupWritten); ok {
			want := out.Index
			if want > m.Revision || (m.Follows < want && want < m.First) {
				want = 0
			}
			if m.Writes[name] != want {
				found = append(found, anomaly("other writes", fmt.Sprintf("%s has this write at %d, not %d (0 is not at all)", at, m.Writes[name], want), w))
			}
		}
	}
	want := map[string]string{}
	for _, name := range slices.SortedFunc(maps.Keys(m.Writes), func(a, b string) int { return cmp.Compare(m.Writes[a], m.Writes[b]) }) {
		w, ok := writes[name].In.(backupWrite)
		if !ok || writes[name].Outcome == history.Refused {
			found = append(found, anomaly("out of nothing", at+" has "+name+", which was never written"))
		}
		delete(want, w.Deletes)
		want[w.Sets] = name
	}
	if !maps.Equal(want, m.Keys) {
		found = append(found, anomaly("other keys", fmt.Sprintf("%s has %v, and its writes make %v", at, m.Keys, want)))
	}
	return found
}

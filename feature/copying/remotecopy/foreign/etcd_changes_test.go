package foreign

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// changeReader reads changes as a mirror does.
type changeReader struct {
	t     *testing.T
	store Store
	last  remotecopy.Changes
	seen  string
}

func follow(t *testing.T, f http.Handler, after uint64) *changeReader {
	return &changeReader{t: t, store: openStore(t, command.SystemEtcd, "", f), last: remotecopy.Changes{Reached: remotecopy.EndOf(after)}}
}

func (f *changeReader) step() (err error) {
	f.last, err = f.store.Changes(f.t.Context(), remotecopy.ChangeQuery{After: f.last.Reached, Wait: time.Second})
	for _, it := range f.last.Items {
		f.seen += strings.TrimSuffix(fmt.Sprintf(" %s=%s", it.Key, it.Value), "=")
	}
	return err
}

// run follows the store for the duration d of virtual time.
func (f *changeReader) run(d time.Duration) {
	f.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		must(f.t, f.step())
	}
}

func forOldAndNewEtcd(t *testing.T, test func(*testing.T, *fakeEtcd)) {
	for version, old := range map[string]bool{"3.4.23": true, "3.5.7": true, "": true, "3.4.25": false, "3.6.16": false} {
		t.Run(version, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, &fakeEtcd{version: version, overtaking: old}) })
		})
	}
}

func TestEtcdChanges_SlowWatchIsUnconfirmedUntilItDelivers(t *testing.T) {
	for _, change := range []string{"a=2", "a", "b=1"} {
		forOldAndNewEtcd(t, func(t *testing.T, etcd *fakeEtcd) {
			etcd.scanTime = 20 * time.Second
			etcd.write("app/a=1 other=1 app/" + change + " other=2")
			f := follow(t, etcd, 1)
			f.run(10 * time.Second)
			lag, err := f.store.Changes(t.Context(), remotecopy.ChangeQuery{After: f.last.Reached, CountOnly: true})
			if err != nil || !lag.Unconfirmed || !f.last.Unconfirmed || f.last.Reached.Revision != 1 {
				t.Errorf("while the watch is silent: %+v, lag %+v, %v", f.last, lag, err)
			}
			f.run(20 * time.Second)
			if f.seen != " "+change || f.last.Unconfirmed || f.last.Reached.Revision != 4 {
				t.Errorf("saw %q, and ended with %+v", f.seen, f.last)
			}
		})
	}
}

func TestEtcdChanges_QuietPrefixAdvancesWithOneWatch(t *testing.T) {
	forOldAndNewEtcd(t, func(t *testing.T, etcd *fakeEtcd) {
		etcd.write("app/a=1")
		f := follow(t, etcd, 1)
		for range 30 {
			etcd.write("other=1")
			f.run(time.Second)
		}
		watches, proofs := etcd.counts()
		if f.last.Reached.Revision != 31 || watches != 1 || (proofs > 0) != etcd.overtaking {
			t.Errorf("reached revision %d with %d watches and %d proofs", f.last.Reached.Revision, watches, proofs)
		}
	})
}

func TestEtcdChanges_DeliversEachChangeOnceInOrder(t *testing.T) {
	forOldAndNewEtcd(t, func(t *testing.T, etcd *fakeEtcd) {
		etcd.write("app/a=0")
		f, want := follow(t, etcd, 1), ""
		for i := range 20 {
			etcd.write(fmt.Sprintf("app/a=%d other=1 app/brief=1 app/brief", i))
			want += fmt.Sprintf(" a=%d brief=1 brief", i)
			f.run(time.Second)
			if i%7 == 0 {
				f.store.Close()
			}
		}
		if f.seen != want {
			t.Errorf("saw %q, want %q", f.seen, want)
		}
	})
}

func TestEtcdChanges_ReportsCompactionOfTheNextRevision(t *testing.T) {
	forOldAndNewEtcd(t, func(t *testing.T, etcd *fakeEtcd) {
		etcd.write("app/a=1 app/a app/b=1")
		etcd.compacted = 2
		if err := follow(t, etcd, 1).step(); !errors.Is(err, command.ErrCompacted) {
			t.Errorf("got %v, want a compaction", err)
		}
	})
}

func TestEtcdChanges_ReplacesWatchThatStaysSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		etcd := &fakeEtcd{version: "3.6.16", scanTime: time.Hour}
		etcd.write("app/a=1 app/a=2")
		f := follow(t, etcd, 1)
		var err error
		for began := time.Now(); err == nil && time.Since(began) < 2*time.Minute; {
			err = f.step()
		}
		if !errors.Is(err, command.ErrRemote) {
			t.Fatalf("got %v, want an error that is retried", err)
		}
		must(t, f.step())
		if watches, _ := etcd.counts(); watches != 2 {
			t.Errorf("%d watches were opened, want 2", watches)
		}
	})
}

func TestEtcdChanges_WorksThroughProxyThatBuffersRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		etcd := &fakeEtcd{version: "3.6.16"}
		etcd.write("app/a=1 app/a=2 other=1")
		f := follow(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(strings.NewReader(string(body)))
			etcd.ServeHTTP(w, r)
		}), 1)
		f.run(10 * time.Second)
		if f.seen != " a=2" || f.last.Reached.Revision != 3 {
			t.Errorf("saw %q, and ended with %+v", f.seen, f.last)
		}
	})
}

func TestEtcdSnapshot_RejectsIncompletePages(t *testing.T) {
	for name, edit := range map[string]func(object){
		"keys are missing": func(page object) { page["kvs"] = page["kvs"].([]object)[:1] },
		"empty object":     func(page object) { clear(page) },
	} {
		etcd := &fakeEtcd{editPage: edit}
		etcd.write("app/a=1 app/b=1")
		if _, err := openStore(t, command.SystemEtcd, "", etcd).Snapshot(t.Context(), remotecopy.SnapshotOptions{}); !errors.Is(err, command.ErrRemote) {
			t.Errorf("%s: got %v, want an error that is retried", name, err)
		}
	}
}

func TestEtcdSnapshot_RestartsAfterCompaction(t *testing.T) {
	for compactions, want := range map[int]error{1: nil, 1000: command.ErrRemote} {
		etcd := &fakeEtcd{}
		for i := range 2 * etcdMinPageKeys {
			etcd.write(fmt.Sprintf("app/%d=1", i))
		}
		left := compactions
		etcd.editPage = func(object) {
			if left--; left >= 0 {
				etcd.history = append(etcd.history, fakeChange{"other", "1"})
				etcd.compacted = len(etcd.history)
			}
		}
		s, err := openStore(t, command.SystemEtcd, "", etcd).Snapshot(t.Context(), remotecopy.SnapshotOptions{})
		if !errors.Is(err, want) {
			t.Errorf("with %d compactions: got %v, want %v", compactions, err, want)
		} else if err == nil {
			s.Close()
		}
	}
}

func TestEtcdLogin_IsOptionalWhileAuthenticationIsDisabled(t *testing.T) {
	etcd := &fakeEtcd{}
	etcd.write("other=1")
	_, err := openStore(t, command.SystemEtcd, "user:password", etcd).Info(t.Context())
	must(t, err)
}

func TestEtcdErrors_IncludeTheGatewaysPlainText(t *testing.T) {
	const reason = "CommonName of client sending a request against gateway will be ignored"
	store := openStore(t, command.SystemEtcd, "", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, reason, http.StatusBadRequest)
	}))
	if _, err := store.Info(t.Context()); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v", err)
	}
}

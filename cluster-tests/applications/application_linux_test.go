package applications

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
)

// kind is the client that an application uses.
type kind string

const (
	goClient       kind = "Go"
	cli            kind = "CLI"
	consulClient   kind = "Consul"
	consulRetrying kind = "Consul with retries"
	python         kind = "Python"
	patroni        kind = "Patroni"
	etcdTuned      kind = "etcd tuned"
)

// store is the test's own access to Holdfast or etcd, which the fault does not affect.
type store interface {
	// change writes the watched key.
	change(ctx context.Context, value string) error
	// holder returns the session that holds a lock, or "".
	holder(key string) string
}

// application is a process that uses one kind of client on one route.
type application struct {
	row        string // in the table
	required   bool   // the test fails unless it survives
	activities []string
	store      store
	lockKey    string
	session    string // that held the lock before the fault
	log        io.Writer

	mu      sync.Mutex
	partial string // output after the last line break
	events  history
}

// startApplication starts an application. Each needs its own number.
func (w *world) startApplication(r route, k kind, address string, s store, number int) *application {
	name := strings.ToLower(strings.ReplaceAll(r.name+"."+string(k), " ", "-"))
	a := &application{
		row:        r.name + " | " + string(k),
		required:   r.recommended || k == goClient || k == cli,
		activities: []string{"put", "watch", "lock"},
		store:      s,
		lockKey:    appload.LockPrefix + name,
		log:        w.logFile(name),
	}
	switch k {
	case cli:
		a.activities = append(a.activities, "pull")
		w.spawn(appHost, a, "bash", w.abs("testdata/app.sh"), w.Bin, name, address)
	case python:
		a.activities = []string{"put", "watch"}
		w.spawn(appHost, a, "/usr/bin/python3", w.abs("testdata/app.py"), name, address)
	case patroni:
		a.activities = []string{"put", "lock"}
		a.lockKey += "/leader"
		w.spawn(appHost, a, "bash", w.abs("testdata/patroni.sh"), w.abs("../../examples/patroni/patroni.yaml"), name, address, fmt.Sprint(number))
	case etcdTuned:
		w.spawn(appHost, a, w.peer("etcdclient"), "failover", name, address)
	default:
		w.spawn(appHost, a, w.abs(os.Args[0]), "application", string(k), name, address)
	}
	return a
}

// awaitWorking waits until each activity of the application has succeeded, and notes the session of its lock.
func (w *world) awaitWorking(a *application) {
	for _, activity := range a.activities {
		w.Wait(deadline, fmt.Sprintf("%s: the first %s succeeds (see %s)", a.row, activity, w.logs), func() bool {
			return len(a.history().of(activity, "ok")) > 0
		})
	}
	if slices.Contains(a.activities, "lock") {
		a.session = a.store.holder(a.lockKey)
		if a.session == "" {
			w.T.Fatalf("%s does not hold its lock before the fault", a.row)
		}
	}
}

// Write records the application's output.
func (a *application) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	lines := strings.Split(a.partial+string(p), "\n")
	a.partial = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		a.events = append(a.events, parseEvent(time.Now(), line))
		a.note(line)
	}
	return len(p), nil
}

func (a *application) note(line string) {
	fmt.Fprintln(a.log, time.Now().Format("15:04:05.000"), line)
}

func (a *application) history() history {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.events
}

func (w *world) abs(path string) string {
	path, err := filepath.Abs(path)
	w.Must(err)
	return path
}

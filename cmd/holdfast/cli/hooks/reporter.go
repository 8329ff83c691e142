package hooks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	reportTTL      = 30 * time.Second
	reportInterval = 2 * time.Second
	// reportTimeout limits one attempt, and closeTimeout the delay that the last one adds to a command's exit.
	reportTimeout, closeTimeout = 10 * time.Second, 2 * time.Second
	// maxHost and maxSubject are the lengths at which the two parts of a report's name are abbreviated.
	maxHost, maxSubject = 30, 96
)

// SendFunc is the type of client.Client.Report.
type SendFunc func(context.Context, string, command.Report) (command.ReportReceipt, error)

// outcome says that a version is applied, or why it is not.
type outcome struct {
	indexes  loop.Indexes
	failure  error
	stopping bool // the command no longer watches the version
}

// Reporter sends a command's reports in the background, and ignores all errors. A nil Reporter sends nothing.
type Reporter struct {
	send            SendFunc
	name, ttl       string
	changed, closed chan struct{}
	cancel          context.CancelFunc
	sender          sync.WaitGroup

	mu          sync.Mutex
	latest      *outcome
	undelivered *outcome // a failure that the node has yet to get, even if a success has followed it
	due, repeat bool     // whether latest is to be sent once, and regularly
}

// NewReporter returns a Reporter for the program on this host that subject describes. The reports of a watching
// command expire unless they are repeated. The caller must call Close.
func NewReporter(ctx context.Context, send SendFunc, subject string, watching bool) *Reporter {
	host, _ := os.Hostname() // The node and the subject still tell most programs apart.
	r := &Reporter{send: send, name: reportName(host, subject), changed: make(chan struct{}, 1), closed: make(chan struct{})}
	if watching {
		r.ttl = reportTTL.String()
	}
	ctx, r.cancel = context.WithCancel(context.WithoutCancel(ctx))
	r.sender.Go(func() { r.run(ctx) })
	return r
}

// reportName returns a text that depends only on the subject, followed by the host. By that text, a rollout
// recognizes a program whose container has been recreated under another host name.
func reportName(host, subject string) string {
	return abbreviate(subject, maxSubject) + command.InstanceSeparator + abbreviate(host, maxHost)
}

func abbreviate(s string, size int) string {
	if s = cliutil.Printable(s); len(s) <= size {
		return s
	}
	digest := fmt.Sprintf("~%.4x", sha256.Sum256([]byte(s)))
	return cut(s, size-len(digest)) + digest
}

func cut(s string, size int) string { return strings.ToValidUTF8(s[:min(len(s), size)], "") }

// Set reports that a version has failed, or is applied if failure is nil, and keeps repeating that.
func (r *Reporter) Set(indexes loop.Indexes, failure error) {
	r.set(&outcome{indexes: indexes, failure: failure}, true)
}

// Healthy reports once that a version is applied. A rollout takes each repetition as proof of health, so a
// command with --health calls Healthy after each success, and a check that hangs makes it fall silent.
func (r *Reporter) Healthy(indexes loop.Indexes) { r.set(&outcome{indexes: indexes}, false) }

func (r *Reporter) set(o *outcome, repeat bool) {
	if r == nil || o.indexes == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latest, r.due, r.repeat = o, true, repeat
	if o.failure != nil {
		r.undelivered = o
	}
	wake.TrySend(r.changed, struct{}{})
}

// Busy repeats the last report until the next one, which shows that the command is alive while it tries a new version.
func (r *Reporter) Busy() {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.repeat = true
	}
}

// Close makes a brief attempt to send the outstanding reports, and stops. A watching command then counts as silent,
// unless its last report is a failure.
func (r *Reporter) Close() {
	if r != nil {
		defer r.cancel()
		defer time.AfterFunc(closeTimeout, r.cancel).Stop()
		close(r.closed)
		r.sender.Wait()
	}
}

func (r *Reporter) run(ctx context.Context) {
	for {
		select {
		case <-r.closed:
			if r.flush(ctx, false) == nil {
				r.reportStop(ctx)
			}
			return
		case <-r.changed:
			_ = r.flush(ctx, false)
		case <-time.After(reportInterval):
			_ = r.flush(ctx, r.ttl != "")
		}
	}
}

// flush sends the outstanding reports, and a repetition if repeating is set.
func (r *Reporter) flush(ctx context.Context, repeating bool) (err error) {
	r.mu.Lock()
	failed, latest, due := r.undelivered, r.latest, r.due || (repeating && r.repeat)
	r.undelivered, r.due = nil, false
	r.mu.Unlock()
	if failed != nil {
		if err = r.deliver(ctx, failed); cliutil.IsUnavailable(err) || errors.Is(err, context.DeadlineExceeded) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.undelivered = cmp.Or(r.undelivered, failed)
			return err
		}
	}
	if due && latest != failed {
		return r.deliver(ctx, latest)
	}
	return err
}

// reportStop withdraws the success of a watching command, so that a rollout does not wait for its next report.
func (r *Reporter) reportStop(ctx context.Context) {
	r.mu.Lock()
	latest := r.latest
	r.mu.Unlock()
	if r.ttl != "" && latest != nil && latest.failure == nil {
		_ = r.deliver(ctx, &outcome{indexes: latest.indexes, stopping: true})
	}
}

func (r *Reporter) deliver(ctx context.Context, o *outcome) (first error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	report := command.Report{Name: r.name, TTL: r.ttl, State: command.SiteApplied}
	if o.failure != nil {
		report.State, report.Reason = command.SiteFailed, cut(o.failure.Error(), command.MaxReportReason)
	} else if o.stopping {
		report.State = command.SiteSilent
	}
	for prefix, index := range o.indexes {
		report.Index = index
		_, err := r.send(ctx, prefix, report)
		first = cmp.Or(first, err)
	}
	return first
}

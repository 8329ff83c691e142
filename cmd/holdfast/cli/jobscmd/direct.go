package jobscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/foreign"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/jobs"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// directRetryTimeout is how long a directTask retries requests to a store that has responded
// before. It is a variable so that tests can lower it.
var directRetryTimeout = time.Minute

// directTask is a send or comparison that runs in this process instead of as a job on a node. This
// is needed for local files, which no node can read, and it lets users compare without operator
// rights.
type directTask struct {
	remotecopy.Task
	flags   *jobFlags
	report  *jobReport
	network remotecopy.Network
	stale   bool
	notes   []string
	// source is the endpoint that the task copies from. If that is a file, file is set.
	source command.Endpoint
	file   *remotecopy.File
	// probes has a function for each store, which reports whether an excluded prefix may match keys there.
	probes  []func(except string) bool
	began   time.Time
	closers []func()
	waited  atomic.Bool
}

func (f *jobFlags) newDirectTask(cmd *cobra.Command) *directTask {
	d := &directTask{flags: f, source: f.spec.From, began: time.Now(), Spec: f.spec, Counter: &remotecopy.Counter{}}
	d.report = newJobReport(cmd, &f.conn, &d.Spec, f.quiet)
	d.Counter.Each = func(r command.KeyResult) { _ = d.report.result(r) } // the summary reports the error
	d.network = remotecopy.Network{Limits: remotecopy.NewLimit(f.spec.Rate), Count: d.Counter.Wire, Reason: f.spec.Reason}
	if f.spec.Mode == command.ModeMove {
		d.network.Reason, d.network.Purpose = f.spec.WriteReason(), f.spec.WritePurpose()
	}
	return d
}

func (d *directTask) close() {
	for _, end := range d.closers {
		end()
	}
}

// open returns the store at an endpoint. The argument under is the prefix that the store's keys
// have on the other side of the transfer. For the local cluster, the command's token and
// certificates are used wherever the endpoint specifies none. If the argument own is true, the same
// applies to any Holdfast cluster.
func (d *directTask) open(e command.Endpoint, under string, own bool) (remotecopy.Store, error) {
	d.probes = append(d.probes, func(except string) bool {
		excluded, err := d.openScope(e, command.Scope{Prefix: e.Prefix + except}, under+except, own)
		return err != nil || !remotecopy.IsUnused(d.report.cmd.Context(), excluded)
	})
	return d.openScope(e, command.Scope{Prefix: e.Prefix, Except: d.Spec.Except}, under, own)
}

func (d *directTask) openScope(e command.Endpoint, scope command.Scope, under string, own bool) (remotecopy.Store, error) {
	network := d.network
	if e.System == "" && (own || e.Local()) {
		if err := cliutil.CompleteEndpoint(d.report.cmd.Context(), d.flags.conn, &e, &network); err != nil {
			return nil, err
		}
	}
	link, err := remotecopy.NewLink(e, network)
	if err != nil {
		return nil, err
	}
	d.closers = append(d.closers, link.Close)
	if e.System == "" {
		return &remotecopy.Cluster{Scope: scope, Call: link.Call, Stale: d.stale}, nil
	}
	store, err := foreign.Open(link, foreign.Names{Scope: scope, Under: under}, "")
	if err == nil {
		d.closers = append(d.closers, store.Close)
	}
	return store, err
}

// run performs the task, after asking for confirmation if it needs any.
func (d *directTask) run(ctx context.Context) error {
	if _, _, err := d.Check(ctx); err != nil { // no retries yet, so a wrong address fails at once
		return err
	}
	d.UseRetry(d.retryRemote)
	unmatched := slices.Clone(d.Spec.Except)
	for _, matches := range d.probes {
		unmatched = slices.DeleteFunc(unmatched, matches)
	}
	if err := checkUnmatched(d.report.cmd, &d.Spec, unmatched); err != nil {
		return err
	}
	plan, err := d.effects(ctx)
	if err != nil {
		return err
	}
	confirmed, err := d.flags.confirm(d.report.cmd, &d.Spec, plan, func(r *jobReport) error {
		r.sides = d.report.sides
		preview := remotecopy.Task{Spec: *r.spec, From: d.From, To: d.To, Counter: &remotecopy.Counter{Each: func(k command.KeyResult) { _ = r.result(k) }}}
		return d.perform(ctx, &preview, r)
	})
	if confirmed == nil {
		return err
	}
	return d.perform(ctx, &d.Task, d.report)
}

// effects returns the plan of the task.
func (d *directTask) effects(ctx context.Context) (plan command.Plan, err error) {
	if d.Spec.Kind == command.JobCompare {
		return plan, nil
	}
	open := sync.OnceValues(d.flags.conn.Open)
	planKeys := func(ctx context.Context, change command.BulkChange) (command.Plan, error) {
		c, err := open()
		if err != nil {
			return command.Plan{}, err
		}
		return c.PlanKeys(ctx, change)
	}
	task := d.Task
	task.Spec.From = d.source
	err = task.Effects(ctx, &plan, planKeys, d.file)
	return plan, err
}

// perform runs a task, and prints its summary.
func (d *directTask) perform(ctx context.Context, t *remotecopy.Task, r *jobReport) (err error) {
	if t.Spec.Kind == command.JobCompare {
		err = t.Compare(ctx, remotecopy.SnapshotOptions{Stale: d.stale})
	} else {
		err = t.Send(ctx)
	}
	if err != nil {
		return cmp.Or(r.out.Flush(), err)
	}
	counts := t.Counter.Counts()
	counts.WireBytes = d.Counter.Counts().WireBytes
	return r.summary(command.Job{Kind: t.Spec.Kind, Mode: t.Spec.Mode, Created: d.began,
		State: command.JobDone, Counts: counts, Seconds: time.Since(d.began).Seconds(), Notes: d.notes})
}

// retryRemote implements remotecopy.Retry. It retries remote errors for up to directRetryTimeout.
func (d *directTask) retryRemote(ctx context.Context, do func() error) error {
	for began := time.Now(); ; {
		err := do()
		if !errors.Is(err, command.ErrRemote) || time.Since(began) > directRetryTimeout {
			return err
		}
		if !d.report.json && !d.waited.Swap(true) {
			d.report.cmd.PrintErrln("retrying for up to a minute:", cliutil.Printable(err.Error()))
		}
		if !retry.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// sendFile sends the keys of a file.
func (f *jobFlags) sendFile(cmd *cobra.Command, path string) (err error) {
	needsJob := f.detach || f.spec.ID != "" || f.spec.Mode == command.ModeMove
	needsHistory := f.spec.FirstRevision != 0 || f.spec.LastRevision != 0
	if needsJob || needsHistory {
		return problem.New("remove --detach, --id, --mode move, --first-rev and --last-rev", "a file is sent directly, without a job, and has no history")
	}
	if err := jobs.Complete(&f.spec); err != nil {
		return err
	}
	d := f.newDirectTask(cmd)
	defer d.close()
	for _, e := range f.spec.To {
		target, err := d.open(e, f.spec.From.Prefix, false)
		if err != nil {
			return err
		}
		d.To = append(d.To, target)
	}
	if d.From, err = d.openFile(cmd, path, f.spec.From.Prefix, f.spec.To[0].Prefix); err != nil {
		return err
	}
	return d.run(cmd.Context())
}

// openFile returns a store that holds those keys of a file that start with prefix. The argument
// under is the prefix that these keys have on the other side of the transfer. The whole file is
// read first, so no key of a corrupt file is written anywhere.
func (d *directTask) openFile(cmd *cobra.Command, path, prefix, under string) (remotecopy.Store, error) {
	f, err := cliutil.SpoolToFile(cmd, path)
	if err != nil {
		return nil, err
	}
	d.closers = append(d.closers, func() { _ = f.Close() })
	d.probes = append(d.probes, func(except string) bool {
		all := foreign.Names{Prefix: prefix, Under: under}
		_, found := keyfile.FindKey(f, all, func(key string) bool { return strings.HasPrefix(key, except) })
		return found
	})

	names := foreign.Names{Prefix: prefix, Except: d.Spec.Except, Under: under}
	var partial *keyfile.PartialError
	spool, err := remotecopy.NewSpool("", func(add func(remotecopy.Item) error) error {
		var first, last string
		about, err := keyfile.ReadKeys(f, names, func(it remotecopy.Item) error {
			key := prefix + it.Key
			first, last = min(cmp.Or(first, key), key), max(last, key)
			return cmp.Or(cmd.Context().Err(), add(it))
		})

		stated := origin.Record{Cluster: about.Source.Cluster, Mode: about.Source.ACLMode, Root: about.Source.Root}
		truncated := errors.Is(err, kvexport.ErrTruncated)
		if truncated || about.IsExport {
			stated, err = origin.OfExport(f), nil
		}
		d.notes, d.file = about.LeftBehind, &remotecopy.File{
			Cluster: stated.Cluster, ACLMode: stated.Mode, Root: stated.Root, Partial: stated.Partial, Truncated: truncated, Mirrored: about.Mirrored,
		}
		if len(stated.Parts) > 1 {
			d.file.Prefixes = stated.Parts
		} else if strings.HasPrefix(first, stated.Prefix) && strings.HasPrefix(last, stated.Prefix) { // otherwise the file was edited
			d.file.Prefixes = []string{stated.Prefix}
		}

		if partial, _ = errors.AsType[*keyfile.PartialError](err); partial != nil {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, problem.New("specify a Holdfast, Consul or etcd snapshot file, or the output of holdfast kv export", "cannot read file %s: %w", path, err)
	}

	spool.NoFlags, d.closers = foreign.IsEtcdSnapshot(f), append(d.closers, spool.Close)
	return spool, d.checkPartialFile(cmd, path, prefix, partial)
}

// checkPartialFile reports a file that is known to lack keys, unless the task's effects do.
func (d *directTask) checkPartialFile(cmd *cobra.Command, path, prefix string, partial *keyfile.PartialError) error {
	covers := func(p string) bool { return strings.HasPrefix(prefix, p) }
	exceedsFile := prefix != "" && len(d.file.Prefixes) > 0 && !slices.ContainsFunc(d.file.Prefixes, covers)
	switch warn, repairs := cliutil.Warner(cmd), d.Spec.DeletesAbsent(); {
	case d.file.Truncated && d.Spec.Kind == command.JobCompare:
		warn(path + ": " + kvexport.ErrTruncated.Error())
	case d.file.Partial && !repairs:
		warn(path + " is a partial export, and says nothing about the keys that it lacks")
	case partial == nil && !repairs && exceedsFile:
		warn(fmt.Sprintf("%s covers only %q, and says nothing about other keys", path, d.file.Prefixes))
	case partial == nil:
	case repairs:
		return problem.New(fmt.Sprintf("use a complete snapshot file, or limit the repair to %q", partial.Prefix),
			"%s %w, so a repair would delete all others", path, partial)
	default:
		warn(fmt.Sprintf("%s %v, and says nothing about the others", path, partial))
	}
	return nil
}

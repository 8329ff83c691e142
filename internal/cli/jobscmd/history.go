package jobscmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/remotecopy"
)

// history returns what a store remembers of the jobs that have written keys. local is the client of this cluster.
func (s jobStore) history(ctx context.Context, local *client.Client) (command.CopyHistory, error) {
	if s.Local() {
		return readCopyHistory(ctx, local, s.Prefix)
	}
	h, err := s.remoteHistory(ctx)
	absolute := func(e *command.Endpoint) {
		if e.Local() {
			e.Addresses = s.Addresses
		}
	}
	for i := range h.Jobs {
		absolute(&h.Jobs[i].From)
		for k := range h.Jobs[i].To {
			absolute(&h.Jobs[i].To[k])
		}
	}
	h.Jobs = slices.DeleteFunc(h.Jobs, func(j command.Job) bool { return j.Kind != command.JobSend && !j.Ended })
	return h, err
}

// errOnlyNodesReach means that a job's store responds to the cluster's nodes, but not to this command.
var errOnlyNodesReach = errors.New("this host cannot reach the store")

// sameJob returns a function that recognizes j in another list.
func sameJob(j command.Job) func(command.Job) bool {
	return func(o command.Job) bool { return o.ID == j.ID && o.Created.Equal(j.Created) }
}

// remoteHistory reads the history of another Holdfast cluster.
// The address may even mean another host here, so it sends a token only to the expected cluster.
func (s jobStore) remoteHistory(ctx context.Context) (none command.CopyHistory, err error) {
	if s.System != "" || s.cluster == "" {
		return none, nil
	}
	link, err := remotecopy.NewLink(s.Endpoint, remotecopy.Network{})
	if err != nil {
		return none, err
	}
	defer link.Close()
	anonymous, err := client.New(client.Config{Addresses: s.Addresses, HTTP: link.HTTPClient()})
	if err != nil {
		return none, err
	}
	defer anonymous.Close()
	probe, cancel := context.WithTimeout(ctx, cliutil.AdviceTimeout)
	defer cancel()
	_, meta, _ := anonymous.Keys(probe, s.Prefix, "", client.Stale(), client.Limit(1))
	if command.ShortID(meta.ClusterID()) != command.ShortID(s.cluster) {
		return none, errOnlyNodesReach
	}
	c, err := client.New(client.Config{Addresses: s.Addresses, HTTP: link.HTTPClient(), Token: s.Credentials.Token})
	if err != nil {
		return none, err
	}
	defer c.Close()
	return readCopyHistory(ctx, c, s.Prefix)
}

// readCopyHistory prefers the full list of jobs, which has their addresses, and which older nodes serve too.
func readCopyHistory(ctx context.Context, c *client.Client, prefix string) (command.CopyHistory, error) {
	h, narrowErr := c.Copies(ctx, prefix)
	if narrowErr != nil && !guard.IsUnreadable(narrowErr) {
		return h, narrowErr
	}
	jobs, err := c.JobsWithEnded(ctx)
	if narrowErr == nil && errors.Is(err, command.ErrForbidden) {
		return h, nil
	}
	for _, narrow := range h.Jobs { // the full list hides the prefixes of a job that has any unreadable key
		if i := slices.IndexFunc(jobs, sameJob(narrow)); i >= 0 && jobs[i].From.Prefix == command.Hidden {
			jobs[i] = narrow
		}
	}
	h.Jobs = slices.DeleteFunc(jobs, func(j command.Job) bool { return j.Kind == command.JobCompare })
	return h, err
}

// unconfirmedChanges holds the kinds of changes that no known job has been allowed to make, in the same direction,
// since either of two stores was created or recovered.
type unconfirmedChanges struct {
	creates, destroys bool
	// recovered is command.CopyHistory.Recovered for any of the stores.
	recovered bool
	// exports is set if keys leave a recovered cluster. Even an empty target may then lack them on purpose.
	exports bool
	// since is the time of the last recovery of any store. Earlier jobs confirm nothing.
	since time.Time
	// sourceIndex is the first revision after the last recovery of the source.
	sourceIndex uint64
}

func (u *unconfirmedChanges) any() bool { return u.recovered && (u.creates || u.destroys) }

func (u *unconfirmedChanges) add(spec *command.JobSpec, from, to jobStore, jobs []command.Job) {
	creates, destroys := len(spec.Keys) == 0, spec.Overwrites()
	for _, j := range jobs {
		source, targets := storesOf(j)
		if j.Created.After(u.since) && source.sharesCluster(from) && strings.HasPrefix(from.Prefix, source.Prefix) && slices.ContainsFunc(targets, to.overlaps) && len(j.Keys) == 0 && j.FirstRevision == 0 {
			narrower := slices.ContainsFunc(j.Except, func(except string) bool { return spec.Sends(source.Prefix + except) })
			asDestructive := j.Prunes() || j.Mode == spec.Mode && j.Kind == spec.Kind && !spec.Prunes()
			creates, destroys = false, destroys && (narrower || !asDestructive)
		}
	}
	u.creates, u.destroys = u.creates || creates, u.destroys || destroys
}

// checkFirstAfterRecovery guards the first job between two stores, if a recovery may have
// lost the jobs that explain their differences. The argument equal is as in pruneTally.sizes.
func (f *jobFlags) checkFirstAfterRecovery(cmd *cobra.Command, spec *command.JobSpec, tally pruneTally, equal uint64) (err error) {
	const cause = "a recovery may have lost writes and earlier jobs between these stores"
	for i, t := range tally {
		if t.destroys && f.unconfirmed.destroys && f.unconfirmed.recovered {
			hazard := fmt.Sprintf("%s, so the target may have the only copy of keys such as %q", cause, spec.To[i].Prefix+t.firstDestroyed)
			err = cliutil.Guard(cmd, "force", hazard, "list the changes with --dry-run")
		} else if k := t.lostCopy; k != nil && (f.unconfirmed.destroys || k.Is(command.ReasonWouldRevertCopy)) {
			err = cliutil.Guard(cmd, "force", fmt.Sprintf("%q %s", spec.To[i].Prefix+k.Key, k.Detail), "list the changes with --dry-run")
		}
		if t.created > 0 && f.unconfirmed.recovered && f.unconfirmed.creates && (equal+t.changed > 0 || f.unconfirmed.exports && t.oldestCreated < f.unconfirmed.sourceIndex) && err == nil {
			hazard := fmt.Sprintf("%s, which may have left out keys such as %q on purpose", cause, spec.From.Prefix+t.firstCreated)
			err = cliutil.Guard(cmd, "allow-wider", hazard, "list the changes with --dry-run, and repeat any --except")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

package backupcmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store/setaside"
)

// readSetAside adds the last change of each key in a set-aside file to the map lost. The result incomplete
// is set if the file may lack changes.
func (f *recovery) readSetAside(cmd *cobra.Command, target *client.Client, lost map[string]*LostKey) (incomplete, err error) {
	path := f.files.Location
	in, err := os.Open(path)
	if err != nil {
		return nil, problem.File(path, err)
	}
	defer func() { _ = in.Close() }()
	fork, cluster := uint64(math.MaxUint64), ""
	for d, n := json.NewDecoder(in), 1; ; n++ {
		var c setaside.Change
		err := d.Decode(&c)
		if errors.Is(err, io.EOF) {
			if n == 1 {
				return nil, problem.New("copy it again, because a set-aside file has at least one change", "%s is empty", path)
			}
			break
		}
		var ttl time.Duration
		if err == nil && c.TTL != "" {
			ttl, err = time.ParseDuration(c.TTL)
		}
		isChange, isMark := c.Key != "" && (c.Op == "put" || c.Op == "delete"), c.Op == setaside.NoChange && c.Incomplete
		if err != nil || c.Revision == 0 || !isChange && !isMark {
			return nil, problem.New("give the location of a backup or journal, or a file that a node or holdfast rejoin has set aside",
				"%s is not a set-aside file: record %d is not a valid change", path, n)
		}
		// Files of earlier releases lack After. The result is the same after a promotion, which skips
		// the revisions between the fork and the first lost change.
		fork = min(fork, cmp.Or(c.After, c.Revision-1))
		if c.Compacted > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s may be incomplete, because the node had compacted the history up to revision %d; it has the last values, but no deletes from that time\n", path, c.Compacted)
			incomplete = problem.New("recover the backup, a journal or the files of other nodes too, or repeat those deletes", "keys that were deleted in the lost revisions %d to %d may still exist", fork+1, c.Compacted)
		} else if c.Incomplete {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s may be incomplete, because the node's replica was corrupt; a key may be missing, or lack its last change\n", path)
			incomplete = problem.New("recover the files of other nodes too, or search the node's set-aside-*.db for the values that you miss", "changes that the node could not read are not recovered")
		}
		cluster, f.end = cmp.Or(cluster, c.Cluster), max(f.end, c.Revision)
		if isChange && strings.HasPrefix(c.Key, f.prefix) {
			k := &LostKey{
				Key: c.Key, Action: c.Op, Revision: c.Revision, Expired: c.Expired, Ephemeral: c.Ephemeral, maybeEphemeral: c.MaybeEphemeral && !f.permanent,
				Last: command.Record{Value: c.Value, Flags: c.Flags, TTL: ttl},
			}
			k.addTo(lost)
		}
	}
	// Conflicts are found by revision, which means nothing in an unrelated cluster.
	if foreign, err := DescribeForeign(cmd.Context(), target, cluster, f.prefix); foreign != "" {
		f.effects.Add(command.Effect{Kind: command.EffectMismatch, Summary: foreign, Required: true})
	} else if err != nil {
		f.effects.Unchecked = err.Error()
	}
	for _, k := range lost {
		k.fork = cmp.Or(f.after, fork)
	}
	return incomplete, nil
}

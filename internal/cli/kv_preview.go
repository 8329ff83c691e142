package cli

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

const (
	// previewAttribute holds the last preview of a file or directory, as JSON.
	previewAttribute = "user.holdfast.preview"
	// previewLifetime keeps a forgotten dry run from holding an unrelated deployment.
	previewLifetime = time.Hour
)

// preview identifies the state of the keys that a dry run has shown.
type preview struct {
	Cluster, Prefix string
	Revision        uint64
	Time            time.Time
}

// checkPreview records a dry run. In the real run that follows, it requires --force if the plan changes
// keys that were written in between.
func (f *planFlags) checkPreview(cmd *cobra.Command, source planSource, cluster, prefix string, plan *keysync.Plan) error {
	if f.dryRun {
		text, _ := json.Marshal(preview{cluster, prefix, f.listedAt, time.Now()}) // All of its types can be encoded.
		origin.SetFileNote(source.name, previewAttribute, string(text))
		if origin.FileNote(source.name, previewAttribute) != string(text) {
			fmt.Fprintf(cmd.ErrOrStderr(), "note: cannot record the dry run on %s, so the real run will not stop for keys that are written in between\n", source.name)
		}
		return nil
	}
	var p preview
	if json.Unmarshal([]byte(origin.FileNote(source.name, previewAttribute)), &p) != nil || p.Cluster != cluster || p.Prefix != prefix {
		return nil
	}
	var newer []string
	for _, c := range plan.Changes {
		if c.Old.ModifyRevision > p.Revision {
			newer = append(newer, c.Key)
		}
	}
	if len(newer) > 0 && time.Since(p.Time) < previewLifetime {
		hazard := fmt.Sprintf("this command replaces or deletes keys that were written after the dry run: %s", cliutil.Printable(cliutil.Some(newer, cliutil.NamesShown)))
		if err := cliutil.Guard(cmd, "force", hazard, "repeat the dry run"); err != nil {
			return err
		}
	}
	_ = unix.Removexattr(source.name, previewAttribute) // If this fails, the record expires.
	return nil
}

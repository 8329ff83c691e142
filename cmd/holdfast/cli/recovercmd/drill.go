package recovercmd

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/restorecmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/check"
	"github.com/holdfast-db/holdfast/store/restore"
)

// drillReport is the JSON output of a drill that has passed.
type drillReport struct {
	Source, Cluster       string
	Revision, Keys, Bytes uint64
	// LastChange is the time of Revision, and AgeSeconds its age when the drill began.
	LastChange time.Time
	AgeSeconds float64
	// Seconds is how long it took to restore and verify the data, and to start the cluster.
	Seconds float64
}

// runDrill restores the backup into a temporary cluster with a new ID, and verifies it.
func (r *run) runDrill() error {
	if err := r.checkDrillFlags(); err != nil {
		return err
	}

	files := r.files
	files.Location, files.ReadOnly = r.from[0], true
	dir, err := os.MkdirTemp("", "holdfast-drill-")
	if err != nil {
		return problem.New("set TMPDIR to a writable directory with room for the data", "%w", err)
	}
	defer os.RemoveAll(dir)

	began, target := time.Now(), restore.Target{Dir: dir, Node: "drill", Site: "drill"}
	restored, err := restorecmd.WriteDir(r.cmd, files, r.revision, target, func(effects command.Plan) error {
		for _, e := range effects.Effects {
			if e.Kind == command.EffectOverwrite && !review.Allowed(r.cmd).Has(e.Kind) {
				return errors.New(e.Summary)
			}
		}
		return nil
	})
	if err == nil {
		err = verifyDir(dir)
	}
	if err == nil {
		err = agent.TryRestored(r.cmd.Context(), target, restored)
	}
	if err != nil {
		return fmt.Errorf("the drill has failed: %w", err)
	}

	age, took := max(began.Sub(restored.Wall), 0), time.Since(began)
	report := drillReport{
		Source: files.Location, Cluster: command.ShortID(restored.Cluster), Revision: restored.Revision, Keys: restored.Keys, Bytes: restored.Bytes,
		LastChange: restored.Wall, AgeSeconds: age.Seconds(), Seconds: took.Seconds(),
	}
	r.say("The drill has passed. Restoring and verifying %s, and starting a temporary cluster, took %v.",
		units.Plural(restored.Keys, "key"), took.Round(time.Millisecond))
	r.say("The last change is revision %d, from %s (%s ago).", restored.Revision, display.Time(restored.Wall), units.Span(age))
	if r.conn.JSON {
		return cliutil.WriteJSON(r.cmd.OutOrStdout(), report)
	}
	return nil
}

// verifyDir reads a restored data directory back, as holdfast check does.
func verifyDir(dir string) error {
	stats, err := check.Dir(dir, store.VerifySavedDelta, func(check.Problem) {})
	if err == nil && stats.Problems > 0 {
		err = problem.New("check the disk of TMPDIR", "the restored data has %s", units.Plural(stats.Problems, "problem"))
	}
	return err
}

func (r *run) checkDrillFlags() error {
	if given := cliutil.GivenFlags(r.cmd, "config", "site", "tls-secret-file", "dry-run", "reclaim", "dismiss", "force", "end-lock-pause"); len(given) > 0 {
		return problem.New("remove one of them", "%s cannot be combined with --drill, which only reads --from", given[0])
	}
	if len(r.from) != 1 {
		return problem.New("give the location that holdfast backup status shows", "--drill needs one --from")
	}
	return nil
}

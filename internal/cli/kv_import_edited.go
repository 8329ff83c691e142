package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
)

// checkEdited requires --force if some records of an export were edited, and the others revert later changes.
// An export without edits is a backup, whose purpose is to revert them.
func (k *importCheck) checkEdited(f *os.File) error {
	recorded := origin.Of(f)
	if k.prefix != "" || recorded.Digest == "" || recorded.Cluster != k.cluster || cliutil.AllSet(k.cmd, "force") {
		return nil
	}
	if sum, _ := cliutil.SumOfFile(origin.PathOf(f)); origin.DigestOfSum([]byte(sum)) == recorded.Digest {
		return nil
	}
	var hazard string
	err := guard.Read(k.cmd, "whether the file reverts later changes", func(ctx context.Context) (err error) {
		hazard, err = readImportedKeys(f, "").revertedSince(ctx, k.c, recorded.Revision)
		return err
	}, "force")
	if err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(k.cmd, "force", hazard, "export the keys again, and repeat the edit")
}

// revertedSince describes the first key that is as it was at the revision of the export, but has changed since.
func (k importedKeys) revertedSince(ctx context.Context, c *client.Client, revision uint64) (hazard string, err error) {
	unedited := map[string]bool{}
	err = k.compare(ctx, c, client.AtRevision(revision, 0), func(key string, equal bool) bool {
		if equal {
			unedited[key] = true
		}
		return true
	})
	if errors.Is(err, command.ErrCompacted) {
		_, meta, err := c.Keys(ctx, k.prefix, "", client.Consistent(), client.Held(), client.Limit(1))
		if meta.Index > revision {
			hazard = "the file was edited, and may revert changes since its export that are no longer in history"
		}
		return hazard, err
	} else if err != nil || len(unedited) == len(k.contents) {
		return "", err
	}
	err = k.compare(ctx, c, client.Consistent(), func(key string, equal bool) bool {
		if equal {
			delete(unedited, key)
		}
		return true
	})
	if err != nil || len(unedited) == 0 {
		return "", err
	}
	return fmt.Sprintf("besides its edits, the file reverts a later change of %q", slices.Min(slices.Collect(maps.Keys(unedited)))), nil
}

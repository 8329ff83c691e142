package restorecmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// ReadUnsafeCAs reads the newest state of a backup, journal or snapshot file.
func ReadUnsafeCAs(cmd *cobra.Command, from backupcmd.JournalFlags) (backup.UnsafeCAs, error) {
	unsafeCAs := backup.UnsafeCAs{}
	if from.IsSnapshotFile() {
		f := undoFlags{files: from}
		err := f.withPlainSnapshot(cmd, nil, func(plain io.Reader) error {
			_, err := snapfile.Replay(plain, unsafeCAs.Observe)
			return err
		})
		return unsafeCAs, backupcmd.WithKeyRemedy(err)
	}
	r, err := from.Open(cmd.Context())
	if err != nil {
		return nil, backupcmd.WithKeyRemedy(err)
	}
	defer r.Close()
	r.Timeline = 0
	return unsafeCAs, backupcmd.WithKeyRemedy(unsafeCAs.ObserveNewest(cmd.Context(), r))
}

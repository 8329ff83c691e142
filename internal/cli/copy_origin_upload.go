package cli

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

// checkFiles calls CheckUpload for the origins of single files, unless check covers them.
func (o *planOrigin) checkFiles(cmd *cobra.Command, c *client.Client, source planSource) error {
	if cliutil.AllSet(cmd, "allow-wider") {
		return nil
	}
	var written []string
	for _, change := range o.changes {
		if change.Action == keysync.Delete {
			continue
		}
		if written = append(written, change.Key); source.replaces {
			continue
		}
		name := o.nameOf(change.Key)
		for _, file := range origin.Protected(filepath.Join(o.path, name), change.New.Value) {
			if file.Directory && file.Cluster == o.Cluster && file.Names[0] == o.Prefix+name {
				continue
			}
			if err := file.CheckUpload(cmd, c, o.cluster, "", change.Key); err != nil {
				return err
			}
		}
	}
	for _, file := range origin.Protected(origin.PathOf(source.file), nil) {
		if file.Directory && written != nil {
			return file.CheckUpload(cmd, c, o.cluster, o.target, written...)
		}
	}
	return nil
}

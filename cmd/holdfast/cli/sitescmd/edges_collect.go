package sitescmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func newEdgesCollect() *cobra.Command {
	var remove bool
	cmd := &cobra.Command{
		Use:   "collect NAME DIRECTORY",
		Short: "Fetch the changes that an edge has set aside",
		Long: `Copy an edge's set-aside files into a local directory, over the link that the
edge has opened. They have the changes that the cluster lost in a disk revert or a
site promotion. "holdfast recover" applies them without this command.

With ACLs, the token needs acl write permission, as for a snapshot.`,
		Example: `  holdfast nodes collect shop-17-a /srv/lost --delete`,
		Args:    cliutil.Args(2, 2),
	}
	cmd.Flags().BoolVar(&remove, "delete", false, "delete each file at the edge once its copy is on disk")

	return withInformedClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		ctx, edge, dir := cmd.Context(), args[0], args[1]
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return problem.New("give an existing directory", "%q is not a directory", dir)
		}
		if err := rejectMember(cmd, c, edge, "copy the set-aside files from its data directory"); err != nil {
			return err
		}

		list, _, err := c.EdgeSetAside(ctx, edge, command.SetAsideRequest{})
		if err != nil {
			return err
		}

		saved := []string{}
		for _, file := range list.Files {
			if file.Name != filepath.Base(file.Name) || file.Name != cliutil.Printable(file.Name) {
				return fmt.Errorf("%s has sent the invalid file name %q", edge, file.Name)
			}
			path := filepath.Join(dir, edge+"."+file.Name) // several edges may have a file of that name
			if err := cliutil.CheckOutsideDataDir(path); err != nil {
				return err
			}

			if err := fetchSetAside(ctx, c, edge, file, path); err != nil {
				return fmt.Errorf("fetch %s: %w", file.Name, err)
			}
			cmd.PrintErrln("saved", path)
			if filepath.Ext(path) == datadir.KeptSuffix {
				cmd.PrintErrf("warning: the changes that %s has set aside may be incomplete, because its replica was corrupt; search %s for the values that you miss\n",
					edge, path)
			}
			saved = append(saved, path)

			if remove {
				if _, _, err := c.EdgeSetAside(ctx, edge, command.SetAsideRequest{File: file.Name, Delete: true}); err != nil {
					return fmt.Errorf("delete %s at the edge: %w", file.Name, err)
				}
			}
		}

		verb := "copied"
		if remove {
			verb = "moved"
		}
		return conn.Line(cmd, saved, "%s %s from %s", verb, units.Plural(len(saved), "file"), edge)
	})
}

// fetchSetAside makes a complete, durable and private copy of an edge's file. It does not replace a
// different file, which may be the only copy of other changes.
func fetchSetAside(ctx context.Context, c *client.Client, edge string, file command.SetAsideFile, path string) error {
	out, err := os.CreateTemp(filepath.Dir(path), ".collect-*")
	if err != nil {
		return err
	}
	defer func() { _, _ = out.Close(), os.Remove(out.Name()) }() // does nothing after the commit
	if err := lost.Fetch(ctx, c, edge, file, out); err != nil {
		return err
	}
	if existing, err := cliutil.SumOfFile(path); !errors.Is(err, fs.ErrNotExist) {
		fetched, fetchedErr := cliutil.SumOfFile(out.Name())
		if err := errors.Join(err, fetchedErr); err != nil {
			return err
		}
		if existing != fetched {
			return problem.New("move it away, or give another directory", "%s already exists with different contents", path)
		}
	}
	return atomicfile.Commit(out, path)
}

package kvcmd

import (
	"cmp"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// openImport opens the input of kv import as a regular file. It turns a directory into an export, and checks its files for secrets.
func openImport(cmd *cobra.Command, path, prefix string, filter keydir.Filter, secrets *review.Secrets) (*cliutil.Source, error) {
	info, err := os.Stat(path)
	switch isDirectory := path != "-" && err == nil && info.IsDir(); {
	case !isDirectory && (filter.Hidden || filter.Exclude != nil):
		return nil, problem.New("remove the flag", "--hidden and --exclude only apply to a directory")
	case !isDirectory:
		in, err := cliutil.OpenSource(cmd, path)
		if err == nil {
			err = in.Spool(cmd)
		}
		return in, err
	case !strings.HasSuffix(prefix, "/"):
		return nil, problem.New("give a prefix, as in --prefix images/", "a directory needs a prefix that ends with a slash")
	}
	if err := filter.Validate(); err != nil {
		return nil, err
	}
	return cliutil.SpoolOutput(func(w io.Writer) error {
		return kvexport.Write(w, true, func(write func(kvexport.Record) error) error {
			contents, err := keydir.Walk(path, "", filter, func(r command.Record) error {
				secrets.Add(cmd.Context(), prefix+r.Key, r.Value, nil)
				return cmp.Or(cmd.Context().Err(), keysync.CheckKey(r.Key), write(kvexport.Record{Pair: client.Pair{Key: r.Key, Value: r.Value}}))
			})
			if err == nil && len(contents.Skipped) > 0 {
				cmd.PrintErrln("skipped", cliutil.Printable(cliutil.Some(contents.Skipped, cliutil.NamesShown)))
			}
			return err
		})
	})
}

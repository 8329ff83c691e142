package jobscmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/keyfile"
	"github.com/holdfast-db/holdfast/internal/cli/kvexport"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/transfer"
	"github.com/holdfast-db/holdfast/internal/transfer/foreign"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// openFile returns a store that holds those keys of a file that start with prefix. The argument
// under is the prefix that these keys have on the other side of the transfer. The whole file is
// read first, so no key of a corrupt file is written anywhere.
func (d *directTask) openFile(cmd *cobra.Command, path, prefix, under string) (transfer.Store, error) {
	f, err := cliutil.SpoolToFile(cmd, path)
	if err != nil {
		return nil, err
	}
	d.closers = append(d.closers, func() { _ = f.Close() })
	d.probes = append(d.probes, func(except string) bool {
		_, found := keyfile.FindKey(f, foreign.Names{Scope: command.Scope{Prefix: prefix}, Under: under}, func(key string) bool { return strings.HasPrefix(key, except) })
		return found
	})
	names := foreign.Names{Scope: command.Scope{Prefix: prefix, Except: d.Spec.Except}, Under: under}
	d.fileKeys = keyfile.Lister(f, names)
	var partial *keyfile.PartialError
	extent := kvexport.Extent{Path: path, Prefix: prefix}
	spool, err := transfer.NewSpool("", func(add func(transfer.Item) error) (err error) {
		about, err := keyfile.ReadKeys(f, names, func(it transfer.Item) error {
			extent.Add(it.Key)
			d.flags.unknownSessions = d.flags.unknownSessions || it.MaybeEphemeral
			return cmp.Or(cmd.Context().Err(), add(it))
		})
		d.notes, d.flags.file.Record, d.mirrored = about.LeftBehind, about.Record, about.Mirrored
		if extent.Truncated = errors.Is(err, kvexport.ErrTruncated); extent.Truncated {
			d.flags.file.Record = origin.OfExport(f)
			d.flags.file.Partial = true
			return nil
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
	if !spool.NoFlags && !keyfile.IsGzip(f) {
		text, _ := cliutil.DecodeText(io.NewSectionReader(f, 0, math.MaxInt64))
		isArray, _ := kvexport.BeginsArray(text)
		extent.Unterminated = !isArray
		d.export = extent
	}
	return spool, d.checkPartialFile(cmd, &extent, partial)
}

// checkPartialFile reports a file that is known to lack keys. fileGaps checks the deletes that follow from that.
func (d *directTask) checkPartialFile(cmd *cobra.Command, e *kvexport.Extent, partial *keyfile.PartialError) error {
	warn, repairs := cliutil.Warner(cmd), d.Spec.DeletesAbsent()
	if covered := e.Recorded(d.flags.file.Record.Prefix); covered != "" && e.Prefix != "" && !repairs {
		partial = &keyfile.PartialError{Prefix: e.Prefix + covered}
	}
	switch {
	case e.Truncated && d.Spec.Kind != command.JobCompare:
		return cliutil.Guard(cmd, "force", e.Path+": "+kvexport.ErrTruncated.Error(), "use the complete export")
	case e.Truncated:
		warn(e.Path + ": " + kvexport.ErrTruncated.Error())
	case d.flags.file.Partial && !repairs:
		warn(e.Path + " is a partial export, and says nothing about the keys that it lacks")
	case partial == nil:
	case repairs:
		return problem.New(fmt.Sprintf("use a complete snapshot file, or limit the repair to %q", partial.Prefix), "%s %w, so a repair would delete all others", e.Path, partial)
	default:
		warn(fmt.Sprintf("%s %v, and says nothing about the others", e.Path, partial))
	}
	return nil
}

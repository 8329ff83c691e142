package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/kvexport"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/transfer"
	"github.com/holdfast-db/holdfast/internal/transfer/foreign"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store"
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
		_, found := findKey(f, foreign.Names{Scope: command.Scope{Prefix: prefix}, Under: under}, func(key string) bool { return strings.HasPrefix(key, except) })
		return found
	})
	names := foreign.Names{Scope: command.Scope{Prefix: prefix, Except: d.Spec.Except}, Under: under}
	d.fileKeys = keysOfFile(f, names)
	var partial *partialFileError
	extent := kvexport.Extent{Path: path, Prefix: prefix}
	spool, err := transfer.NewSpool("", func(add func(transfer.Item) error) (err error) {
		about, err := readKeys(f, names, func(it transfer.Item) error {
			extent.Add(it.Key)
			d.flags.unknownSessions = d.flags.unknownSessions || it.MaybeEphemeral
			return cmp.Or(cmd.Context().Err(), add(it))
		})
		d.notes, d.flags.file.Record, d.mirrored = about.leftBehind, about.Record, about.mirrored
		if extent.Truncated = errors.Is(err, kvexport.ErrTruncated); extent.Truncated {
			d.flags.file.Record = origin.OfExport(f)
			d.flags.file.Partial = true
			return nil
		}
		if partial, _ = errors.AsType[*partialFileError](err); partial != nil {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, problem.New("specify a Holdfast, Consul or etcd snapshot file, or the output of holdfast kv export", "cannot read file %s: %w", path, err)
	}
	spool.NoFlags, d.closers = foreign.IsEtcdSnapshot(f), append(d.closers, spool.Close)
	if !spool.NoFlags && !isGzip(f) {
		text, _ := cliutil.DecodeText(io.NewSectionReader(f, 0, math.MaxInt64))
		isArray, _ := kvexport.BeginsArray(text)
		extent.Unterminated = !isArray
		d.export = extent
	}
	return spool, d.checkPartialFile(cmd, &extent, partial)
}

// checkPartialFile reports a file that is known to lack keys. fileGaps checks the deletes that follow from that.
func (d *directTask) checkPartialFile(cmd *cobra.Command, e *kvexport.Extent, partial *partialFileError) error {
	warn, repairs := cliutil.Warner(cmd), d.Spec.DeletesAbsent()
	if covered := e.Recorded(d.flags.file.Record.Prefix); covered != "" && e.Prefix != "" && !repairs {
		partial = &partialFileError{e.Prefix + covered}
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
		return problem.New(fmt.Sprintf("use a complete snapshot file, or limit the repair to %q", partial.prefix), "%s %w, so a repair would delete all others", e.Path, partial)
	default:
		warn(fmt.Sprintf("%s %v, and says nothing about the others", e.Path, partial))
	}
	return nil
}

// keysOfFile returns a guard.KeyLister for the keys of f. It leaves reporting a malformed file to the copy itself.
func keysOfFile(f *os.File, names foreign.Names) guard.KeyLister {
	return func(context.Context) (keys []string, _ error) {
		_, _ = readKeys(f, names, func(it transfer.Item) error { keys = append(keys, names.Prefix+it.Key); return nil })
		return keys, nil
	}
}

// partialFileError means that all keys of a snapshot file have been read, but that the file does not
// cover the whole prefix that was requested.
type partialFileError struct{ prefix string }

func (e *partialFileError) Error() string {
	return fmt.Sprintf("holds only the keys that begin with %q", e.prefix)
}

// isBlank reports whether r contains only a byte-order mark and white space, as when a shell
// redirects a command that prints nothing.
func isBlank(r io.Reader) bool {
	text, _ := cliutil.DecodeText(r)
	_, err := kvexport.BeginsArray(text)
	return errors.Is(err, io.EOF)
}

func isGzip(f io.ReaderAt) bool {
	var magic [2]byte
	_, _ = f.ReadAt(magic[:], 0)
	return string(magic[:]) == "\x1f\x8b"
}

// keyFile describes a file whose keys have been read.
type keyFile struct {
	origin.Record
	// leftBehind has notes about other contents of the file, which are not transferred.
	leftBehind []string
	mirrored   command.MirroredScopes
}

// readKeys detects the format of f and calls add for each key in it.
func readKeys(f *os.File, names foreign.Names, add func(transfer.Item) error) (about keyFile, err error) {
	whole := func() io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }
	switch {
	case isBlank(whole()): // a repair from an empty file would delete all keys
		return about, errors.New("it is empty")
	case foreign.IsEtcdSnapshot(f):
		about.leftBehind, err = foreign.ReadEtcdSnapshot(f, names.Adding(add))
		return about, err
	case foreign.IsConsulSnapshot(whole()):
		about.leftBehind, err = foreign.ReadConsulSnapshot(whole(), names.Adding(add))
		return about, err
	case isGzip(f):
		info, err := store.ReadSnapshotWithTimes(whole(), func(r command.Record, written time.Time) error {
			if !names.Contains(r.Key) {
				return nil
			}
			it := transfer.Item{Key: strings.TrimPrefix(r.Key, names.Prefix), Value: r.Value, Flags: r.Flags, Revision: r.ModifyRevision, TTL: r.TTL, Held: r.Session != ""}
			it.Ephemeral = r.Session == command.EphemeralSession
			if !written.IsZero() {
				it.Written = written.UnixNano()
			}
			return add(it)
		})
		if err == nil && !info.Covers(names.Prefix) {
			err = &partialFileError{info.Prefix}
		}
		return keyFile{Record: origin.Record{Cluster: info.Cluster, Mode: info.ACLMode, Root: "/"}, mirrored: info.Mirrored}, err
	}
	names.MayBeOurs = true
	add = names.Adding(add)
	for p, err := range kvexport.ParsePairs(whole()) {
		it := transfer.Item{Key: p.Key, Value: p.Value, Flags: p.Flags, Held: p.Ephemeral || p.MaybeEphemeral, Ephemeral: p.Ephemeral, MaybeEphemeral: p.MaybeEphemeral}
		if err == nil && p.TTL != "" {
			it.TTL, err = time.ParseDuration(p.TTL)
		}
		if err == nil && it.TTL != 0 {
			err = command.CheckTTL(it.TTL)
		}
		if err == nil {
			err = add(it)
		}
		if err != nil {
			return about, err
		}
	}
	return keyFile{Record: origin.OfExport(f)}, nil
}

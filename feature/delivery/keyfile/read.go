package keyfile

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/foreign"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/internal/util/sniff"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// PartialError means that all keys of a snapshot file have been read, but that the file does not
// cover the whole prefix that was requested.
type PartialError struct{ Prefix string }

func (e *PartialError) Error() string {
	return fmt.Sprintf("holds only the keys that begin with %q", e.Prefix)
}

// isBlank reports whether r contains only a byte-order mark and white space, as when a shell
// redirects a command that prints nothing.
func isBlank(r io.Reader) bool {
	text, _ := sniff.DecodeText(r)
	_, err := kvexport.BeginsArray(text)
	return errors.Is(err, io.EOF)
}

// IsGzip reports whether f starts with the signature of gzip.
func IsGzip(f io.ReaderAt) bool {
	var magic [2]byte
	_, _ = f.ReadAt(magic[:], 0)
	return string(magic[:]) == "\x1f\x8b"
}

// Info describes a file whose keys have been read.
type Info struct {
	// Source is the origin that a snapshot file states.
	Source   command.BulkSource
	IsExport bool
	// LeftBehind has notes about other contents of the file, which are not transferred.
	LeftBehind []string
	Mirrored   mirrorscope.MirroredScopes
}

// ReadKeys detects the format of f and calls add for each key in it.
func ReadKeys(f *os.File, names foreign.Names, add func(remotecopy.Item) error) (about Info, err error) {
	whole := func() io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }
	switch {
	case isBlank(whole()): // a repair from an empty file would delete all keys
		return about, errors.New("it is empty")
	case foreign.IsEtcdSnapshot(f):
		about.LeftBehind, err = foreign.ReadEtcdSnapshot(f, names.Adding(add))
		return about, err
	case foreign.IsConsulSnapshot(whole()):
		about.LeftBehind, err = foreign.ReadConsulSnapshot(whole(), names.Adding(add))
		return about, err
	case IsGzip(f):
		info, err := snapfile.ReadWithTimes(whole(), func(r command.Record, written time.Time) error {
			if !names.Contains(r.Key) {
				return nil
			}
			it := remotecopy.Item{
				Key:      strings.TrimPrefix(r.Key, names.Prefix),
				Value:    r.Value,
				Flags:    r.Flags,
				Revision: r.ModifyRevision,
				TTL:      r.TTL,
				Locked:   r.Session != "",
			}
			it.Ephemeral = r.Session == command.EphemeralSession
			if !written.IsZero() {
				it.Written = written.UnixNano()
			}
			return add(it)
		})
		if err == nil && !info.Covers(names.Prefix) {
			err = &PartialError{info.Prefix}
		}
		return Info{Source: command.BulkSource{Cluster: info.Cluster, ACLMode: info.ACLMode, Root: "/"}, Mirrored: info.Mirrored}, err
	}

	names.MayBeOurs = true
	add = names.Adding(add)
	for p, err := range kvexport.ParsePairs(whole()) {
		it := remotecopy.Item{
			Key:            p.Key,
			Value:          p.Value,
			Flags:          p.Flags,
			Locked:         p.Ephemeral || p.MaybeEphemeral,
			Ephemeral:      p.Ephemeral,
			MaybeEphemeral: p.MaybeEphemeral,
		}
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
	return Info{IsExport: true}, nil
}

// FindKey returns the first matching key of an export or snapshot file.
func FindKey(f *os.File, names foreign.Names, matches func(string) bool) (key string, found bool) {
	_, _ = ReadKeys(f, names, func(it remotecopy.Item) error {
		if !matches(it.Key) {
			return nil
		}
		key, found = strings.Clone(it.Key), true
		return ErrEnough
	})
	return key, found
}

// ErrEnough ends an export early.
var ErrEnough = errors.New("one key is enough")

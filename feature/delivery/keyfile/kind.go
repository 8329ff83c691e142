// Package keyfile recognizes snapshot files and exports, and reads the keys in either.
package keyfile

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/foreign"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/sniff"
)

// Kind is a kind of file that a user may give to the wrong command.
type Kind struct {
	is     string // completes "FILE is ..."
	remedy string
}

// Snapshot and the values after it are the kinds that KindOf recognizes.
var (
	Snapshot   = Kind{"a snapshot file", "restore it with holdfast snapshot restore FILE, or copy only its keys with holdfast migrate from FILE"}
	Export     = Kind{"a key export", "import it with holdfast kv import FILE"}
	consulKind = Kind{"a Consul snapshot", "import its keys with holdfast migrate from FILE"}
	etcdKind   = Kind{"an etcd snapshot", consulKind.remedy}
	Encrypted  = Kind{"encrypted", "if it is a snapshot file, use holdfast restore --from FILE --identity-file KEY"}
	Gzip       = Kind{"compressed", "decompress it with gunzip first"}
)

// HeadSize is the number of bytes at the start of a file that are kept to identify it.
const HeadSize = 64 << 10

var exportStart = regexp.MustCompile(`(?i)^\s*\[?\s*\{\s*"(key|flags|value|lockindex)"`)

// KindOf identifies a file by its first bytes. It returns the zero Kind for an unknown file.
func KindOf(head []byte) Kind {
	switch {
	case foreign.IsEtcdSnapshot(bytes.NewReader(head)):
		return etcdKind
	case foreign.IsConsulSnapshot(bytes.NewReader(head)):
		return consulKind
	case sniff.IsEncrypted(head):
		return Encrypted
	case sniff.IsSnapshot(head):
		return Snapshot
	}
	if _, err := gzip.NewReader(bytes.NewReader(head)); err == nil {
		return Gzip
	}
	if text, _ := sniff.DecodeText(bytes.NewReader(head)); exportStart.MatchReader(text) {
		return Export
	}
	return Kind{}
}

// WrongFile explains why a command failed with err to read the file at path, which starts with
// head. If the file is of a known kind that is not among expected, the result names the command
// that reads it, and keeps the error code of err. Otherwise the result is err.
func WrongFile(err error, path string, head []byte, expected ...Kind) error {
	kind := KindOf(head)
	if kind == (Kind{}) || slices.Contains(expected, kind) {
		return err
	}
	if path == "-" {
		path = "standard input"
	}
	return problem.New(kind.remedy, "%w", &wrongKindError{path, kind, err})
}

// wrongKindError replaces the text of the error from reading a file of another kind.
type wrongKindError struct {
	path  string
	kind  Kind
	cause error
}

func (e *wrongKindError) Error() string {
	return fmt.Sprintf("%s is %s, which this command does not read", e.path, e.kind.is)
}

func (e *wrongKindError) Unwrap() error { return e.cause }

// NotASnapshot is WrongFile for commands that read a snapshot file. A corrupt snapshot file can
// look like any gzip file, so that kind is expected too.
func NotASnapshot(err error, path string, head []byte) error {
	return WrongFile(err, path, head, Snapshot, Gzip, Encrypted)
}

// HeadRecorder keeps the first HeadSize bytes that are read through it. Unlike peeking, it never
// waits for a slow pipe.
type HeadRecorder struct {
	Reader io.Reader
	Head   []byte
}

// Read implements io.Reader.
func (h *HeadRecorder) Read(b []byte) (int, error) {
	n, err := h.Reader.Read(b)
	h.Head = append(h.Head, b[:min(n, HeadSize-len(h.Head))]...)
	return n, err
}

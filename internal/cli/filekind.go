package cli

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/transfer/foreign"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// fileKind is a kind of file that a user may give to the wrong command.
type fileKind struct {
	is     string // completes "FILE is ..."
	remedy string
}

var (
	snapshotKind  = fileKind{"a snapshot file", "restore it with holdfast snapshot restore FILE, or copy only its keys with holdfast import --from FILE"}
	exportKind    = fileKind{"a key export", "import it with holdfast kv import FILE"}
	consulKind    = fileKind{"a Consul snapshot", "import its keys with holdfast import --from FILE"}
	etcdKind      = fileKind{"an etcd snapshot", consulKind.remedy}
	encryptedKind = fileKind{"encrypted", "if it is a snapshot file, use holdfast restore --from FILE --identity-file KEY"}
	gzipKind      = fileKind{"compressed", "decompress it with gunzip first"}
)

// headSize is the number of bytes at the start of a file that are kept to identify it.
const headSize = 64 << 10

var exportStart = regexp.MustCompile(`(?i)^\s*\[?\s*\{\s*"(key|flags|value|lockindex)"`)

// kindOf identifies a file by its first bytes. It returns the zero fileKind for an unknown file.
func kindOf(head []byte) fileKind {
	switch {
	case foreign.IsEtcdSnapshot(bytes.NewReader(head)):
		return etcdKind
	case foreign.IsConsulSnapshot(bytes.NewReader(head)):
		return consulKind
	case cliutil.IsEncrypted(head):
		return encryptedKind
	case cliutil.IsSnapshot(head):
		return snapshotKind
	}
	if _, err := gzip.NewReader(bytes.NewReader(head)); err == nil {
		return gzipKind
	}
	if text, _ := cliutil.DecodeText(bytes.NewReader(head)); exportStart.MatchReader(text) {
		return exportKind
	}
	return fileKind{}
}

// wrongFile explains why a command failed with err to read the file at path, which starts with
// head. If the file is of a known kind that is not among expected, the result names the command
// that reads it, and keeps the error code of err. Otherwise the result is err.
func wrongFile(err error, path string, head []byte, expected ...fileKind) error {
	kind := kindOf(head)
	if kind == (fileKind{}) || slices.Contains(expected, kind) {
		return err
	}
	if path == "-" {
		path = "standard input"
	}
	return problem.New(kind.remedy, "%w", cliutil.Reword(fmt.Sprintf("%s is %s, which this command does not read", path, kind.is), err))
}

// notASnapshot is wrongFile for commands that read a snapshot file. A corrupt snapshot file can
// look like any gzip file, so that kind is expected too.
func notASnapshot(err error, path string, head []byte) error {
	return wrongFile(err, path, head, snapshotKind, gzipKind, encryptedKind)
}

// headRecorder keeps the first headSize bytes that are read through it. Unlike peeking, it never
// waits for a slow pipe.
type headRecorder struct {
	r    io.Reader
	head []byte
}

func (h *headRecorder) Read(b []byte) (int, error) {
	n, err := h.r.Read(b)
	h.head = append(h.head, b[:min(n, headSize-len(h.head))]...)
	return n, err
}

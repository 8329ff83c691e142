package cliutil

import (
	"bytes"
	"regexp"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// signatureSize is the number of bytes at the start of a file that identify its kind.
const signatureSize = 8 << 10

// protectedFiles are the kinds of files that may be the only copy of their data. An output of another
// kind never replaces them, because its name was probably mistyped.
var protectedFiles = []struct {
	is string // completes "FILE is ..."
	// matches recognizes the start of such a file, and accepts, unless nil, that of a replacement.
	matches, accepts func(head []byte) bool
}{
	{"a secret key, without which encrypted backups cannot be read", isAgeKey, nil},
	{"probably a cluster secret", isClusterSecret, isClusterSecret},
	{"a private key", regexp.MustCompile(`^\s*-----BEGIN [A-Z ]*PRIVATE KEY-----`).Match, nil},
	{"a node's database or an etcd snapshot", isBolt, nil},
	{"a snapshot file or another compressed file", isGzip, isGzip},
	{"an encrypted file", regexp.MustCompile(`^age-encryption\.org/`).Match, nil},
	{"a set-aside file", regexp.MustCompile(`^\{"revision":\d+,"at":`).Match, nil},
	{"a key export", regexp.MustCompile(`^\[?\s*\{"key":".*","flags":`).Match, regexp.MustCompile(`^\[?\s*(\{"key":|\]|$)`).Match},
}

func isGzip(head []byte) bool { return bytes.HasPrefix(head, []byte("\x1f\x8b")) }

func isBolt(head []byte) bool { return len(head) >= 20 && string(head[16:20]) == "\xed\xda\x0c\xed" }

// checkOverwrite returns an error if an output that starts with head must not replace the file at path.
func checkOverwrite(path string, head []byte) error {
	if _, exists := statOutput(path); !exists {
		return nil
	}
	old := FileHead(path)
	for _, kind := range protectedFiles {
		if kind.matches(old) && (kind.accepts == nil || !kind.accepts(head)) {
			return problem.New("name another file, or delete this one first", "%s was not replaced, because it is %s", path, kind.is)
		}
	}
	return nil
}

// signature keeps the first signatureSize bytes that are written to it.
type signature []byte

func (s *signature) Write(b []byte) (int, error) {
	*s = append(*s, b[:min(len(b), signatureSize-len(*s))]...)
	return len(b), nil
}

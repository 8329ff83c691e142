package pki

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// This file lets a learner or an edge restart after one of its TLS files was replaced with a bad one.

// The names of the copies, which are beside Config.KeptFile.
const lastGoodPair, lastGoodCA, lastGoodHTTPS = "last-good-certificate", "last-good-ca", "last-good-https"

// A LastGood is a private copy of the last usable contents of a PEM file. A nil *LastGood keeps nothing.
type LastGood struct {
	path   string
	header []byte // names the original, so that the copy never stands in for another file

	mu    sync.Mutex
	saved []byte // guarded by mu
}

// NewLastGood returns the copy at path of the file original.
func NewLastGood(path, original string) *LastGood {
	return &LastGood{path: path, header: fmt.Appendf(nil, "# copy of %q\n", original)}
}

const lastGoodEnd = "# end\n"

// Load returns the saved text, or nil if it is missing or truncated.
func (g *LastGood) Load() []byte {
	if g == nil {
		return nil
	}
	text, err := os.ReadFile(g.path)
	if err != nil || !bytes.HasPrefix(text, g.header) || !bytes.HasSuffix(text, []byte(lastGoodEnd)) {
		return nil
	}
	return text
}

// Save stores the certificates and revocation lists in bundle, followed by key, unless they are unchanged.
// If that fails, it deletes the outdated copy, which may lack a revocation, and the next call tries again.
func (g *LastGood) Save(bundle, key []byte) {
	if g == nil {
		return
	}
	text := bytes.Clone(g.header)
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == chainBlock || block.Type == "X509 CRL" {
			text = append(text, pem.EncodeToMemory(block)...)
		}
	}
	for block, rest := pem.Decode(key); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != chainBlock {
			text = append(text, pem.EncodeToMemory(block)...)
		}
	}
	text = append(text, lastGoodEnd...)
	g.mu.Lock()
	defer g.mu.Unlock()
	if bytes.Equal(text, g.saved) {
		return
	}
	_ = os.Mkdir(filepath.Dir(g.path), 0o700) // if it stays missing, the write fails
	if !bytes.Equal(text, g.Load()) && atomicfile.Write(g.path, g.path+".new", text, 0o600) != nil {
		_ = removeCopy(g.path) // fails on a read-only disk
		text = nil
	}
	g.saved = text
}

// NeverEnrolled reports whether the directory for certificates is missing, or holds only last good copies.
func NeverEnrolled(dir string) bool {
	all, err := os.ReadDir(dir)
	copies, _ := fs.Glob(os.DirFS(dir), "last-good-*") // the pattern is valid
	return errors.Is(err, fs.ErrNotExist) || (len(copies) > 0 && len(copies) == len(all))
}

// EraseKeyCopy deletes the copy of an externally managed certificate and key from dir.
func EraseKeyCopy(dir string) error { return removeCopy(filepath.Join(dir, lastGoodPair)) }

func removeCopy(path string) (failed error) {
	for _, name := range []string{path, path + ".new"} {
		if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
			failed = errors.Join(failed, os.Remove(name))
		}
	}
	return failed
}

func newFileSource(cfg *Config) *fileSource {
	s := &fileSource{cfg: cfg}
	if cfg.KeptFile != "" && !cfg.Role.MayVote() {
		dir := filepath.Dir(cfg.KeptFile)
		s.goodPair = NewLastGood(filepath.Join(dir, lastGoodPair), cfg.CertFile)
		s.goodCA = NewLastGood(filepath.Join(dir, lastGoodCA), cfg.CAFile)
	}
	return s
}

// saveLastGood copies the accepted files. It omits a key that is on another file system, because the
// operator may keep it off this disk on purpose.
func (s *fileSource) saveLastGood() {
	s.goodCA.Save(s.read[2], nil) // creates the directory
	var key []byte
	var from, to syscall.Stat_t
	if syscall.Stat(s.cfg.KeyFile, &from) == nil && syscall.Stat(filepath.Dir(s.cfg.KeptFile), &to) == nil && from.Dev == to.Dev {
		key = s.read[1]
	}
	s.goodPair.Save(s.read[0], key)
}

// loadLastGood returns credentials for the last accepted certificate, or nil. It verifies them like new
// files, and against the current CA file if that parses.
func (s *fileSource) loadLastGood(now time.Time) *Credentials {
	last := s.cfg.Last.Load()
	if last == nil && !s.cfg.HasData {
		return nil
	}
	ca, _ := ReadText(s.cfg.CAFile) // readFiles reports the errors
	if _, err := ParseTrust(ca); err == nil {
		s.goodCA.Save(ca, nil)
	} else if last != nil {
		return nil // the CAs in use are at least as new as the copy
	} else {
		ca = s.goodCA.Load()
	}
	pair := s.goodPair.Load()
	key, _ := ReadText(s.cfg.KeyFile)
	if bytes.Contains(pair, []byte(keyBlock+"-----")) {
		key = pair
	}
	have, err := s.parse([3][]byte{pair, key, ca}, now)
	if err != nil {
		return nil
	}
	if last != nil {
		same := last.Certificate.Leaf.Equal(have.Certificate.Leaf)
		if (same && bytes.Equal(ca, s.fallbackCA)) || (!same && last.valid.contains(now)) {
			return last
		}
	}
	s.fallbackCA = ca
	return have
}

package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

var errBannedSecret = errors.New(command.RetiredSecret)

// bannedCAs remembers the CAs that a lockout has exposed and that have since been replaced, so that the
// node never trusts them again. Until then an exposed CA stays trusted, because the cluster runs on it.
//
// The list is a file, because a node needs its certificate before it opens its state.
type bannedCAs struct {
	fingerprints    []string
	loaded, unsaved bool
	// dropped pairs this node's signing CA with each CA that a voter with that signing CA does not trust. A node
	// that is new, or was down during the replacement, learns of the replacement in this way.
	dropped sync.Map
}

func (c *Config) bannedFile() string { return filepath.Join(filepath.Dir(c.KeptFile), "retired-cas") }

func (r *bannedCAs) has(ca *x509.Certificate) bool {
	return slices.Contains(r.fingerprints, Fingerprint(ca))
}

// noteVoter compares the CAs of a verified voter with the node's own. It may be called concurrently.
func (r *bannedCAs) noteVoter(voter caOrder, own *Credentials) {
	if slices.Index(voter, own.caOrder()[0]) != 0 {
		return
	}
	for _, ca := range own.Authorities {
		if !slices.Contains(voter, string(ca.SubjectKeyId)) {
			r.dropped.Store([2]string{voter[0], Fingerprint(ca)}, true)
		}
	}
}

// update bans the CAs of each lockout of which none is in use. own is nil at the start.
func (r *bannedCAs) update(cfg *Config, own *Credentials) error {
	if cfg.Readmissions == nil {
		return nil
	}
	path := cfg.bannedFile()
	var readErr error
	if !r.loaded {
		var text []byte
		text, readErr = os.ReadFile(path)
		r.loaded = readErr == nil || errors.Is(readErr, fs.ErrNotExist)
		r.fingerprints = append(r.fingerprints, strings.Fields(string(text))...)
	}
	lockouts, _ := cfg.Readmissions.Lockouts() // The next update reads them again.
	for _, l := range lockouts {
		inUse := own == nil || slices.ContainsFunc(own.Authorities, func(ca *x509.Certificate) bool {
			_, dropped := r.dropped.Load([2]string{own.caOrder()[0], Fingerprint(ca)})
			return l.Exposes(Fingerprint(ca)) && !dropped
		})
		for _, ca := range l.ExposedCAs {
			if !inUse && !slices.Contains(r.fingerprints, ca) {
				r.fingerprints, r.unsaved = append(r.fingerprints, ca), true
			}
		}
	}
	if !r.loaded {
		return fmt.Errorf("read the list of retired CAs: %w", readErr)
	}
	if r.unsaved {
		_ = os.Mkdir(filepath.Dir(path), 0o700) // The write reports a failure.
		if err := atomicfile.Write(path, path+".new", []byte(strings.Join(r.fingerprints, "\n")+"\n"), 0o600); err != nil {
			return fmt.Errorf("save the list of retired CAs: %w", err)
		}
		r.unsaved = false
	}
	return nil
}

// filter returns the CAs that are not banned, and an error if there are others.
func (r *bannedCAs) filter(all Authorities) (kept Authorities, err error) {
	for i, a := range all {
		if r.has(a.Cert) {
			err = fmt.Errorf("%w: remove secret %d of %d, use the secret that replaced it, and give each node that cannot connect a new join token",
				errBannedSecret, i+1, len(all))
		} else {
			kept = append(kept, a)
		}
	}
	return kept, err
}

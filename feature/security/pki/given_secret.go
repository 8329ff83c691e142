package pki

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// A learner that is given the cluster secret for a promotion keeps it beside its certificate, together with the
// lifetime of the certificates that the old voters issued.
const (
	givenSecret   = "tls-secret"
	givenLifetime = "tls-cert-lifetime"
)

// Has reports whether one of the CAs has the given fingerprint.
func (l Authorities) Has(fingerprint string) bool {
	return slices.ContainsFunc(l, func(a *Authority) bool { return Fingerprint(a.Cert) == fingerprint })
}

// StoreSecret stores the contents of a secret file for the node's next start, if they derive the CA of its certificate.
func (k *Keeper) StoreSecret(text []byte) error {
	own := k.Current()
	if _, enrolled := k.source.(*enrolledSource); !enrolled || own == nil {
		return command.ErrNoTarget.With("%s has no certificate from a join token, so it takes no cluster secret", k.cfg.Name)
	}
	if given, err := ParseSecrets(text); err != nil || !given.Has(Fingerprint(own.Authorities[0])) {
		return command.ErrNoTarget.With("that is not the secret of the CA that %s trusts", k.cfg.Name)
	}
	write := func(name string, content []byte) error {
		path := filepath.Join(filepath.Dir(k.cfg.KeptFile), name)
		return atomicfile.Write(path, path+".new", content, 0o600)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := write(givenLifetime, []byte((lifetimeOf(own.Certificate.Leaf) - clockSkew).String())); err != nil {
		return err
	}
	return write(givenSecret, text)
}

// StoredSecret returns the file that StoreSecret has written in dir, and the value for Config.Lifetime. Both are zero if there is none.
func StoredSecret(dir string) (file string, lifetime time.Duration) {
	file = filepath.Join(dir, givenSecret)
	if _, err := os.Stat(file); err != nil {
		return "", 0
	}
	text, _ := os.ReadFile(filepath.Join(dir, givenLifetime))
	lifetime, _ = time.ParseDuration(string(text)) // the default applies after an error
	return file, lifetime
}

// EraseStoredSecret removes the secret that StoreSecret has written in dir.
func EraseStoredSecret(dir string) error { return removeCopy(filepath.Join(dir, givenSecret)) }

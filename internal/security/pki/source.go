package pki

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/holdfast-db/holdfast/command"
)

// A source gives a node its credentials.
type source interface {
	// load returns credentials for now, or those it has when nothing is new. stale says that there may
	// be new authorities. Credentials that come with an error are in force all the same.
	load(ctx context.Context, now time.Time, stale bool) (*Credentials, error)
}

// secretSource makes them by the cluster's secret.
type secretSource struct {
	cfg         *Config
	authorities atomic.Pointer[Authorities]
	have        *Credentials
}

func (s *secretSource) load(_ context.Context, now time.Time, _ bool) (*Credentials, error) {
	text := []byte(s.cfg.Secret)
	var have *Credentials
	var err error
	if s.cfg.SecretFile != "" {
		text, err = os.ReadFile(s.cfg.SecretFile)
	}
	if err == nil {
		have, err = s.issue(text, now)
	}
	if last := s.cfg.Last.Load(); err != nil && last != nil {
		have, _ = s.issue(last.secrets, now) // they stay in force
	}
	return have, err
}

// issue returns credentials of these secrets.
func (s *secretSource) issue(text []byte, now time.Time) (*Credentials, error) {
	fresh := s.have != nil && now.Before(s.have.renewAt()) && now.After(s.have.Certificate.Leaf.NotBefore)
	if fresh && bytes.Equal(text, s.have.secrets) {
		return s.have, nil
	}
	authorities, err := ParseSecrets(text)
	if err != nil {
		if s.cfg.SecretFile != "" {
			err = fmt.Errorf("%s: %w", s.cfg.SecretFile, err)
		}
		return nil, err
	}
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	// Who has the secret could give itself any certificate, so there is no use in another one than a
	// voter's. A remote site that has it may become home.
	name := Name{Site: s.cfg.Site, Role: command.RoleVoter, Node: s.cfg.ID}
	chain, err := authorities.Issue(key.Public(), name, s.cfg.Hosts, now)
	if err != nil {
		return nil, err
	}
	have, err := newCredentials(chain, key, newTrust(authorities.Roots()), now)
	if err != nil {
		return nil, err
	}
	have.secrets, s.have = text, have
	s.authorities.Store(&authorities)
	return have, nil
}

// fileSource takes them from files that others keep.
type fileSource struct {
	cfg  *Config
	read [3][]byte // the files as they were
	have *Credentials
}

func (s *fileSource) load(_ context.Context, now time.Time, _ bool) (*Credentials, error) {
	have, err := s.readFiles(now)
	if err != nil {
		return s.cfg.Last.Load(), err
	}
	return have, nil
}

func (s *fileSource) readFiles(now time.Time) (*Credentials, error) {
	var read [3][]byte
	same := s.have != nil
	for i, path := range []string{s.cfg.CertFile, s.cfg.KeyFile, s.cfg.CAFile} {
		b, err := ReadText(path)
		if err != nil {
			return nil, err
		}
		read[i], same = b, same && bytes.Equal(b, s.read[i])
	}
	if same {
		return s.have, nil
	}
	if err := command.CheckKeyUnencrypted(read[1]); err != nil {
		return nil, fmt.Errorf("%s: %w", s.cfg.KeyFile, err)
	}
	pair, err := tls.X509KeyPair(read[0], read[1])
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", s.cfg.CertFile, s.cfg.KeyFile, err)
	}
	trust, err := ParseTrust(read[2])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.cfg.CAFile, err)
	}
	have, err := newCredentials(pair.Certificate, pair.PrivateKey, trust, now)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.cfg.CertFile, err)
	}
	if n := have.Name; n.Site != s.cfg.Site || n.Node != s.cfg.ID && n.Node != s.cfg.Name {
		return nil, fmt.Errorf("%s is the certificate of %s, and this node is %s at %s", s.cfg.CertFile, n, s.cfg.Name, s.cfg.Site)
	}
	if s.cfg.Role.MayVote() && !have.Name.Credential().Votes {
		return nil, fmt.Errorf("%s is the certificate of a learner, and %s may vote", s.cfg.CertFile, s.cfg.Name)
	}
	s.read, s.have = read, have
	return have, nil
}

// ReadText reads a file of text, however an editor has saved it.
func ReadText(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return asText(b)
}

// asText is the content of a file as UTF-8, however an editor has saved it: with a byte-order mark, or in UTF-16.
func asText(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return text, err
}

func newKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

package pki

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/holdfast-db/holdfast/command"
)

// A source provides a node's credentials.
type source interface {
	// load returns the credentials to use at the time now, which are the previous ones if nothing
	// has changed. stale indicates that the cluster may have newer CAs. If load returns both
	// credentials and an error, the credentials are still usable.
	load(ctx context.Context, now time.Time, stale bool) (*Credentials, error)
}

// adopt returns the credentials for a chain from the node's own files or secret. A learner or an
// edge that has data or already runs takes a chain with wrong dates if it has no better one, because
// it must keep serving its site.
func (c *Config) adopt(chain [][]byte, key crypto.PrivateKey, trust *Trust, now time.Time) (*Credentials, error) {
	last := c.Last.Load()
	hasNoBetter := (last == nil && c.HasData) || (last != nil && !last.valid.contains(now))
	if !c.Role.MayVote() && hasNoBetter {
		return newUndatedCredentials(chain, key, trust, now)
	}
	return newCredentials(chain, key, trust, now)
}

// secretSource issues the node's own certificate from the cluster secret.
type secretSource struct {
	cfg         *Config
	authorities atomic.Pointer[Authorities]
	have        *Credentials
	banned      bannedCAs
	ignored     error // set if have omits a banned secret
	fallback    secretFallback
}

func (s *secretSource) load(_ context.Context, now time.Time, _ bool) (*Credentials, error) {
	_ = s.banned.update(s.cfg, s.have) // The second update reports a failure.
	text := []byte(s.cfg.Secret)
	var have *Credentials
	var err error
	if s.cfg.SecretFile != "" {
		text, err = os.ReadFile(s.cfg.secretFile())
	}
	if err == nil {
		have, err = s.issue(text, now)
	}
	if last := s.cfg.Last.Load(); err != nil && last != nil {
		have, _ = s.issue(last.secrets, now) // Keep using the previous secrets.
	}
	return have, cmp.Or(err, s.ignored, s.banned.update(s.cfg, have), s.fallback.update(s.cfg, have, s.authorities.Load(), now))
}

// issue returns credentials for the secrets in text. It reuses the current credentials if the
// secrets are unchanged and no renewal is due.
func (s *secretSource) issue(text []byte, now time.Time) (*Credentials, error) {
	fresh := s.have != nil && now.Before(s.have.renewAt()) && now.After(startOf(s.have.Certificate.Leaf))
	if fresh && bytes.Equal(text, s.have.secrets) && !slices.ContainsFunc(s.have.Authorities, s.banned.has) {
		return s.have, nil
	}

	authorities, err := ParseSecrets(text)
	if err != nil {
		if s.cfg.SecretFile != "" {
			err = fmt.Errorf("%s: %w", s.cfg.secretFile(), err)
		}
		return nil, err
	}
	authorities, ignored := s.banned.filter(authorities)
	if len(authorities) == 0 {
		return nil, ignored
	}
	authorities = authorities.withDates(s.cfg.Lifetime, s.cfg.ServesHTTPS)

	key, err := newKey()
	if err != nil {
		return nil, err
	}
	// A node with the secret could issue itself any certificate, so a member issues itself a voter
	// certificate, even if it is a learner. This also allows a remote site that has the secret to
	// be promoted to the home site. An edge is never promoted, and a voter's certificate would
	// reserve its host names, which the edges of other sites may share.
	name := Name{Site: s.cfg.Site, Role: command.RoleVoter, Node: s.cfg.ID}
	if s.cfg.Role == command.RoleEdge {
		name.Role = command.RoleEdge
	}
	chain, err := authorities.Issue(key.Public(), name, s.cfg.Hosts, now)
	if err != nil {
		return nil, err
	}

	have, err := s.cfg.adopt(chain, key, newTrust(authorities.Roots()), now)
	if err != nil {
		return nil, err
	}
	have.secrets, s.have, s.ignored = text, have, ignored
	s.authorities.Store(&authorities)
	return have, nil
}

// fileSource loads credentials from externally managed files.
type fileSource struct {
	cfg  *Config
	read [3][]byte // the contents of the files at the last successful load
	have *Credentials
	// goodPair and goodCA are nil unless the node is a learner or an edge.
	goodPair, goodCA *LastGood
	fallbackCA       []byte // the CAs of the last result of loadLastGood
	// forClients is set if the files are usable only for HTTPS; see Keeper.ForClients.
	forClients atomic.Pointer[tls.Certificate]
}

func (s *fileSource) load(_ context.Context, now time.Time, _ bool) (*Credentials, error) {
	have, err := s.readFiles(now)
	switch {
	case s.goodPair == nil:
	case err == nil && have.valid.contains(now):
		s.fallbackCA = nil
		s.saveLastGood()
	default:
		if good := s.loadLastGood(now); good != nil && err != nil {
			return good, err
		} else if good != nil && good.valid.contains(now) {
			return good, fmt.Errorf("%s: %w", s.cfg.CertFile, have.checkDates(now))
		}
	}
	if err != nil {
		s.loadForClients()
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
	have, err := s.parse(read, now)
	if err == nil {
		s.read, s.have = read, have
	}
	return have, err
}

// parse returns the credentials for the contents of the certificate, key and CA files.
func (s *fileSource) parse(read [3][]byte, now time.Time) (*Credentials, error) {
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
	have, err := s.cfg.adopt(pair.Certificate, pair.PrivateKey, trust, now)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.cfg.CertFile, err)
	}
	if n := have.Name; n.Site != s.cfg.Site || (n.Node != s.cfg.ID && n.Node != s.cfg.Name) {
		return nil, fmt.Errorf("%s is the certificate of %s, but this node is %s at site %s", s.cfg.CertFile, n, s.cfg.Name, s.cfg.Site)
	}
	if held, needed := have.Name.Role, s.cfg.role(); !allows(held, needed) {
		return nil, fmt.Errorf("%s is %s's certificate, but %s can become %s and needs %[4]s's certificate",
			s.cfg.CertFile, withArticle(held), s.cfg.Name, withArticle(needed))
	}
	return have, nil
}

// ReadText reads a text file and returns it as UTF-8. See asText.
func ReadText(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return asText(b)
}

// asText converts the contents of a text file to plain UTF-8. It removes a byte order mark and
// converts UTF-16, which some editors write.
func asText(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return text, err
}

func newKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

var errUnconfirmedSecret = errors.New("it lacks the previous cluster secret, and no other site has connected with the new one: compare it with the voters' files")

// A secretFallback lets a learner or an edge serve HTTPS while its secret file is missing or wrong. It stores a
// certificate from the last good secret. The operator may keep the secret off this disk on purpose, so that
// certificate has its own key and does not identify a node.
type secretFallback struct {
	file       *LastGood
	chain, key []byte       // in PEM format; the key is nil without HTTPS, where the chain only identifies the CA
	issuedFor  *Credentials // the node's credentials when the chain was issued
	renewAt    time.Time

	// confirmed is the latest credentials with which the node has verified a voter of another site.
	confirmed atomic.Pointer[Credentials]
	// forClients is the stored certificate while it is needed; see Keeper.ForClients.
	forClients atomic.Pointer[tls.Certificate]
}

// update keeps the stored certificate recent if the credentials are good, and otherwise presents it to clients.
// have and authorities are nil if there is no usable secret.
func (f *secretFallback) update(cfg *Config, have *Credentials, authorities *Authorities, now time.Time) error {
	if cfg.Role.MayVote() || cfg.SecretFile == "" || cfg.KeptFile == "" {
		return nil
	}
	if f.file == nil {
		f.file = NewLastGood(filepath.Join(filepath.Dir(cfg.KeptFile), lastGoodHTTPS), cfg.SecretFile)
		f.chain = f.file.Load()
		f.key = f.chain
	}
	switch {
	case have == nil || !have.valid.contains(now):
		f.present()
		return nil
	case have == f.issuedFor && now.Before(f.renewAt):
	case f.doubts(cfg, have, now):
		f.present()
		return fmt.Errorf("%s: %w", cfg.SecretFile, errUnconfirmedSecret)
	default:
		if err := f.issue(cfg, *authorities, now); err != nil {
			return err
		}
		f.issuedFor, f.renewAt = have, now.Add(lifetimeOf(have.Certificate.Leaf)/command.EarlyRenewals)
	}
	f.forClients.Store(nil)
	f.file.Save(f.chain, f.key)
	return nil
}

// doubts reports whether the credentials may come from a wrong file. Each step of a rotation keeps the secret
// that signed before it.
func (f *secretFallback) doubts(cfg *Config, have *Credentials, now time.Time) bool {
	stored, err := parseCertificates(f.chain)
	if err != nil || now.After(stored[0].NotAfter) {
		return false
	}
	if c := f.confirmed.Load(); c != nil && bytes.Equal(c.secrets, have.secrets) {
		return false
	}
	if slices.Contains(have.caOrder(), string(stored[0].AuthorityKeyId)) {
		return false
	}
	return cfg.OwnCluster == nil || cfg.OwnCluster().HomeSite != cfg.Site // a promoted site has no other to ask
}

// present gives clients the stored certificate, if there is one.
func (f *secretFallback) present() {
	if pair, err := tls.X509KeyPair(f.chain, f.key); err == nil {
		f.forClients.Store(&pair)
	}
}

// issue replaces the chain and the key.
func (f *secretFallback) issue(cfg *Config, authorities Authorities, now time.Time) error {
	key, err := newKey()
	if err != nil {
		return err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	chain, err := authorities.Issue(key.Public(), Name{Node: cfg.ID}, cfg.Hosts, now)
	if err != nil {
		return err
	}
	f.chain, f.key = nil, nil
	for _, der := range chain {
		f.chain = append(f.chain, pem.EncodeToMemory(&pem.Block{Type: chainBlock, Bytes: der})...)
	}
	if cfg.ServesHTTPS {
		f.key = pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: keyDER})
	}
	return nil
}

package pki

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// This file keeps a usable certificate on the HTTPS port of a site that is cut off.

const (
	// minEarlyAge limits the traffic of early renewals if the lifetime is short.
	minEarlyAge = time.Hour
	// earlyPause is the time between attempts at an early renewal.
	earlyPause = 10 * time.Minute
)

// ForClients returns the certificate for HTTPS clients, or nil if there is none. Clients check only its
// CA, dates and hosts, so it may be one that is useless for peers, such as that of the node's former ID.
func (k *Keeper) ForClients() *tls.Certificate {
	if s, ok := k.source.(*secretSource); ok {
		if c := s.fallback.forClients.Load(); c != nil {
			return c
		}
	}
	if c := k.cfg.Last.Load(); c != nil {
		return &c.Certificate
	}
	switch s := k.source.(type) {
	case *enrolledSource:
		return s.forClients.Load()
	case *fileSource:
		return s.forClients.Load()
	}
	return nil
}

// loadForClients loads the certificate and its key, whatever the node name and the CA file are.
func (s *fileSource) loadForClients() {
	cert, _ := ReadText(s.cfg.CertFile) // readFiles reports the errors
	key, _ := ReadText(s.cfg.KeyFile)
	if pair, err := tls.X509KeyPair(cert, key); err == nil {
		s.forClients.Store(&pair)
	}
}

// wantsEarlyRenewal reports whether it is time to call renewEarly.
func (s *enrolledSource) wantsEarlyRenewal(now time.Time) bool {
	if !s.cfg.ServesHTTPS || s.cfg.Role.MayVote() || (now.Sub(s.triedEarly).Abs() < earlyPause && !s.metVoter.Load()) {
		return false
	}
	if s.cfg.Clock != nil && now.Sub(s.cfg.Clock.Trusted()) > clockSkew { // see isAging
		return false
	}
	issued := startOf(s.have.Certificate.Leaf).Add(clockSkew)
	return now.Sub(issued) >= max(s.have.Expires().Sub(issued)/command.EarlyRenewals, minEarlyAge)
}

// renewEarly replaces the certificate if a member offers a newer one. A failure is not a problem
// until the routine renewal is due.
func (s *enrolledSource) renewEarly(ctx context.Context, now time.Time) {
	s.triedEarly = now
	s.metVoter.Store(false)
	next, err := s.renew(ctx, now, false)
	if err != nil {
		s.cfg.Log.Debug("cannot renew the certificate early", "error", err)
		return
	}
	// A voter of an earlier release does not backdate, so clients on this host might reject its certificate.
	accepted := !next.Certificate.Leaf.NotBefore.After(s.cfg.Clock.Wall())
	if accepted && next.valid.from.After(s.have.valid.from) && !next.caOrder().olderThan(s.have.caOrder()) {
		s.install(next)
	}
}

// issuesForHTTPS returns the value of command.TLSState.IssuesForHTTPS.
func (k *Keeper) issuesForHTTPS() bool {
	last := k.issuedForHTTPS.Load()
	return last != nil && time.Since(*last) < Lifetime
}

package pki

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// A node whose clock is wrong rejects the certificates of its peers, so it cannot learn the time over
// an ordinary connection. This file lets it ask a voter over the protocol for certificate requests.

// tellTime responds to a request for the time. A node that has the cluster secret signs the time with
// each of its CAs.
func (k *Keeper) tellTime(cs tls.ConnectionState) (*enrollResponse, error) {
	if !k.cfg.Role.MayVote() {
		return nil, errors.New("only voters and spares tell the time")
	}
	k.noteStranded(cs)
	response := &enrollResponse{Time: time.Now().UTC()}
	s, ok := k.source.(*secretSource)
	if !ok {
		return response, nil
	}
	digest, err := timeDigest(cs, response.Time)
	if err != nil {
		return nil, err
	}
	for _, a := range *s.authorities.Load() {
		signature, err := ecdsa.SignASN1(rand.Reader, a.key, digest)
		if err != nil {
			return nil, err
		}
		response.Signatures = append(response.Signatures, signature)
	}
	return response, nil
}

// timeDigest returns the hash that a CA signs for a time. It includes a secret of the connection, so
// that the signature cannot be replayed.
func timeDigest(cs tls.ConnectionState, t time.Time) ([]byte, error) {
	const label = "EXPORTER-holdfast-time"
	binding, err := cs.ExportKeyingMaterial(label, nil, sha256.Size)
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %x %s", label, binding, t.UTC().Format(time.RFC3339Nano)))
	return sum[:], err
}

// signedTime reports whether one of the trusted CAs has signed the time in a response.
func (t *Trust) signedTime(cs tls.ConnectionState, response *enrollResponse) bool {
	digest, err := timeDigest(cs, response.Time)
	return err == nil && slices.ContainsFunc(t.Authorities, func(a *x509.Certificate) bool {
		key, ok := a.PublicKey.(*ecdsa.PublicKey)
		return ok && slices.ContainsFunc(response.Signatures, func(s []byte) bool { return ecdsa.VerifyASN1(key, digest, s) })
	})
}

// SuspectClock makes a learner or an edge ask the voters for the time, at a limited rate. Call it when a
// peer rejects the node's certificate. A node that got both its time and its certificate while the voters'
// clocks were ahead has no other sign that they have been corrected.
func (k *Keeper) SuspectClock() { wake.TrySend(k.misdated, struct{}{}) }

// watchClock asks the voters for the time whenever the dates of a certificate suggest that the clock is
// wrong. It returns when ctx is done.
func (k *Keeper) watchClock(ctx context.Context) {
	backoff := retry.Backoff{Min: shortestPause, Max: refreshPeriod}
	for ctx.Err() == nil {
		if c := k.Current(); c == nil || c.valid.contains(k.Now()) {
			select {
			case <-k.misdated:
			case <-time.After(refreshPeriod):
				backoff.Reset()
				continue
			case <-ctx.Done():
				return
			}
		}
		before, began := k.Now(), time.Now()
		k.correctClock(ctx)
		if (k.Now().Sub(before) - time.Since(began)).Abs() > homeclock.Tolerance {
			wake.TrySend(k.corrected, struct{}{})
		}
		backoff.Wait(ctx)
	}
}

// correctClock makes the node verify its peers by a voter's time. The clock that is wrong may be a voter's, so it
// prefers a time that confirms the host's clock, and then one at which the node's certificate is valid.
func (k *Keeper) correctClock(ctx context.Context) {
	own, clock := k.Current(), k.cfg.Clock
	if own == nil {
		return
	}
	var fitting, others []homeclock.Reading
	ask := func(ctx context.Context, address string) (voterTime, error) {
		reading, signed, err := k.askTime(ctx, address, own)
		return voterTime{reading, signed}, err
	}
	for a := range netdial.AskEach(ctx, k.cfg.Members(), ask) {
		reading := a.Result.reading
		switch {
		case a.Err != nil:
			k.cfg.Log.Debug("cannot get the time", "from", a.Address, "error", a.Err)
		case clock.Agrees(reading):
			clock.Claim(reading)
			return
		case !a.Result.signed && !own.believes(reading.Time(), clock):
		case own.valid.contains(reading.Time()):
			fitting = append(fitting, reading)
		default:
			others = append(others, reading)
		}
	}
	for _, reading := range append(fitting, others...) {
		if clock.Claim(reading) {
			return
		}
		k.cfg.Log.Warn("ignoring a voter's time, which is long before this host's clock and the time that the home site gave earlier; set the clock that is wrong",
			"voter-time", reading.Time().UTC().Format(time.RFC3339))
	}
}

// voterTime holds the results of askTime.
type voterTime struct {
	reading homeclock.Reading
	signed  bool
}

// believes reports whether the holder of c may replace its clock by a time t that no CA has signed, and
// that comes from a voter whose certificate is valid at t.
//
// The key of a voter's expired certificate must not be enough to turn a clock back to the time at
// which that certificate was valid. So the clock never goes back to a time that is known to have passed,
// and goes back from a confirmed time only if that makes the node's own certificate valid.
func (c *Credentials) believes(t time.Time, clock *homeclock.Clock) bool {
	now := clock.Now()
	makesValid := c.valid.contains(t) && !c.valid.contains(now)
	return t.After(now) || (!clock.HasPassed(t, c.valid.from) && (!clock.Confirmed() || makesValid))
}

// askTime asks the node at address for the time, and verifies that the node has a voter's certificate
// that is valid at that time. signed reports whether a trusted CA has signed the time.
func (k *Keeper) askTime(ctx context.Context, address string, own *Credentials) (r homeclock.Reading, signed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, enrollTimeout)
	defer cancel()
	raw, err := netdial.Race(ctx, address, k.cfg.Dial)
	if err != nil {
		return r, false, err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })()

	// The certificate is verified below, once the time is known. The request contains nothing secret.
	conn := tls.Client(raw, &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{enrollProtocol},
		InsecureSkipVerify: true,
		Certificates:       []tls.Certificate{own.Certificate},
	})
	if err := conn.HandshakeContext(ctx); err != nil {
		return r, false, err
	}

	var response enrollResponse
	if r, err = k.cfg.Clock.Measure(func() (time.Time, error) {
		err := exchange(conn, enrollRequest{Time: true}, &response)
		return response.Time, err
	}); err != nil {
		return r, false, err
	}
	if response.Time.IsZero() {
		return r, false, fmt.Errorf("the node does not tell the time: %s", response.Refusal)
	}

	cs := conn.ConnectionState()
	if err := own.verify(cs.PeerCertificates, response.Time); err != nil {
		return r, false, err
	}
	name, err := NameOf(cs.PeerCertificates[0])
	if err != nil || name.Role != command.RoleVoter {
		return r, false, errors.New("the node is not a voter")
	}
	if k.cfg.CheckNode != nil {
		err = k.cfg.CheckNode(name.Credential(), EnrollmentOf(cs.PeerCertificates[0]))
	}
	return r, own.signedTime(cs, &response), err
}

package tlsnet

import (
	"crypto/x509"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// track identifies the peer of a connection after its handshake, and registers the connection for Recheck.
func (n *Network) track(c *Conn) error {
	c.out.established.Store(true)
	chain := c.tls.ConnectionState().PeerCertificates
	name, err := pki.NameOf(chain[0])
	if err != nil {
		_ = c.Close()
		return err
	}
	c.net, c.credential, c.enrollment = n, name.Credential(), pki.EnrollmentOf(chain[0])
	c.peer = pki.Peer{Chain: chain, Usage: x509.ExtKeyUsageAny}
	c.handshake = time.Since(c.began)
	n.open.Store(c, true)
	return nil
}

// Recheck closes each connection whose peer's certificate has expired, was revoked, is from a CA
// that is no longer trusted, or belongs to a node that was locked out. If this node's own
// certificate has expired, Recheck closes all connections, because peers that run an earlier
// version would leave them open. It also passes on a change of CAs. Calls must not overlap.
func (n *Network) Recheck() {
	own, now := n.cfg.Keeper.Current(), n.cfg.Keeper.Now()
	turns := maxOutdated - n.countOutdated()
	n.open.Range(func(key, _ any) bool {
		c := key.(*Conn)
		err := c.peer.Check(own.Trust, now)
		if err == nil && now.After(own.Expires()) {
			err = errors.New("this node's certificate has expired")
		}
		if err == nil {
			err = n.cfg.Admission.CheckNode(c.credential, c.enrollment)
			// Keep a rejected peer's connection open until the next call, so that the peer can
			// receive the reason.
			if rejectedBefore := c.rejected; err != nil && !rejectedBefore {
				c.rejected = true
				return true
			}
		}
		c.rejected = false
		if err != nil {
			n.cfg.Log.Warn("closing a peer connection", "peer", c.credential.Node, "address", c.RemoteAddr(), "reason", err)
			_ = c.Close()
			return true
		}
		n.followCAs(c, own, &turns)
		return true
	})
}

// An outdated connection stays open for replaceTime plus replaceRoundTrips times the duration of its handshake.
const (
	replaceTime       = 10 * time.Second
	replaceRoundTrips = 6
)

// maxOutdated limits the connections that are being replaced at once, so that their handshakes end in time.
const maxOutdated = 50

func (n *Network) countOutdated() (count int) {
	for key := range n.open.Range {
		if !key.(*Conn).closeAt.IsZero() {
			count++
		}
	}
	return count
}

// followCAs ends a connection that was made with other CAs than this node has now. A node without the cluster secret
// learns of a change only from the certificates in a handshake, so each node that has changed makes its peers change.
// turns is the number of connections that may still be marked as outdated; the others wait for a later call.
func (n *Network) followCAs(c *Conn, own *pki.Credentials, turns *int) {
	switch {
	case !c.closeAt.IsZero():
		if time.Now().After(c.closeAt) {
			_ = c.Close()
		}
	case own.HasSameCAs(c.own):
		c.own = own
		n.cfg.Keeper.CatchUpWith(c.peer)
	case !c.replaces.Load():
		_ = c.Close()
	case *turns > 0:
		*turns--
		c.closeAt = time.Now().Add(replaceTime + replaceRoundTrips*c.handshake)
		close(c.outdated)
	}
}

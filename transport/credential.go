package transport

import (
	"errors"
	"net"

	"github.com/holdfast-db/holdfast/command"
)

// certified is a connection that knows what the other side has proved of itself by a certificate, or why it may not
// talk without one.
type certified interface {
	Credential() (command.Credential, error)
}

// certifiedBeneath finds it beneath what else stands between the transport and the network.
func certifiedBeneath(nc net.Conn) (certified, bool) {
	for {
		if c, ok := nc.(certified); ok {
			return c, true
		}
		inner, ok := nc.(interface{ NetConn() net.Conn })
		if !ok {
			return nil, false
		}
		nc = inner.NetConn()
	}
}

// prove holds what a peer says of itself against its certificate, where it needs one.
func prove(c *conn, peer *command.Hello) error {
	known, ok := certifiedBeneath(c.Conn)
	if !ok {
		return nil
	}
	proof, err := known.Credential()
	switch {
	case err != nil:
		return err
	case proof == command.Credential{} && peer.TLS: // it has got its certificate this moment
		return command.ErrTLSRequired.With("%s has a certificate and does not show it", peer.Name)
	case proof == command.Credential{}:
		return nil // a node without TLS, while those are allowed
	case !proof.Is(*peer):
		return command.ErrWrongCertificate.With("%s at site %s shows that of %s at site %s", peer.ID, peer.Site, proof.Node, proof.Site)
	}
	peer.MayOnlyLearn = !proof.Votes
	return nil
}

// onlyLearns refuses a peer with a learner's certificate the part of a voter.
func onlyLearns(peer command.Hello) error {
	return command.ErrWrongCertificate.With("that of %s is a learner's, and learners neither vote nor lead", peer.Name)
}

// isEncrypted reports whether a connection is: what travels on it needs no checksums then.
func isEncrypted(nc net.Conn) bool {
	known, ok := certifiedBeneath(nc)
	if !ok {
		return false
	}
	proof, _ := known.Credential()
	return proof != command.Credential{}
}

// errorFrom decodes an error that a peer has sent. Only a voter's certificate entitles a peer to an error that makes
// this node stop or discard its data.
func errorFrom(peer command.Hello, encoded []byte) error {
	err := command.DecodeError(encoded)
	if peer.MayOnlyLearn && (command.Permanent(err) || errors.Is(err, command.ErrAhead) || errors.Is(err, command.ErrFenced)) {
		return &command.UnconfirmedError{Claim: err}
	}
	return err
}

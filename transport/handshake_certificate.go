package transport

import (
	"errors"
	"net"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
)

// credentialConn is a connection that can report the identity in the peer's certificate. Credential
// returns an error if the peer is not allowed to connect without a certificate.
type credentialConn interface {
	Credential() (command.Credential, error)
}

// outdatingConn is a connection that announces that it will soon be closed, because the node's CAs have changed.
type outdatingConn interface {
	Outdated() <-chan struct{}
}

// verifyCertificate is verifyCredential for a peer that acts as a member.
func verifyCertificate(c *conn, peer *command.Hello) error {
	return verifyCredential(c.Conn, peer, false)
}

// verifyCredential checks the identity that a peer claims in the handshake against its certificate,
// if the connection uses certificates. It sets peer.MayOnlyLearn from the certificate. asEdge is
// false if the peer acts as a member.
func verifyCredential(nc net.Conn, peer *command.Hello, asEdge bool) error {
	known, ok := tcpopt.Unwrap[credentialConn](nc)
	if !ok {
		return nil
	}
	credential, err := known.Credential()
	switch {
	case err != nil:
		return err
	// The peer claims to use TLS, but this connection has no certificate. That happens if the peer
	// obtained its certificate just after it opened the connection.
	case credential == command.Credential{} && peer.TLS:
		return command.ErrTLSRequired.With("%s has a certificate but did not present it", peer.Name)
	case credential == command.Credential{}:
		return nil // a node without TLS, which is currently allowed
	case !credential.Is(*peer):
		return command.ErrWrongCertificate.With("%s at site %s presented the certificate of %s at site %s",
			peer.ID, peer.Site, credential.Node, credential.Site)
	case credential.Edge && !asEdge:
		return command.ErrWrongCertificate.With("%s has an edge's certificate, so it cannot be a member", peer.Name)
	}
	peer.MayOnlyLearn = !credential.Votes
	return nil
}

// learnerCertificateError returns the error for a peer that tries to act as a voter with a
// learner's certificate.
func learnerCertificateError(peer command.Hello) error {
	return command.ErrWrongCertificate.With("%s has a learner's certificate, so it cannot vote or lead", peer.Name)
}

// credentialOf returns the identity in the peer's certificate, or the zero value if nc does not
// have one.
func credentialOf(nc net.Conn) (credential command.Credential) {
	if known, ok := tcpopt.Unwrap[credentialConn](nc); ok {
		credential, _ = known.Credential()
	}
	return credential
}

// IsEncrypted reports whether nc is encrypted. Data on an encrypted connection needs no extra
// checksums.
func IsEncrypted(nc net.Conn) bool { return credentialOf(nc) != command.Credential{} }

// decodePeerError decodes an error sent by a peer. Errors that make this node stop or discard its
// data are accepted only from voters. If the peer has a learner's certificate, such an error is
// wrapped in a command.UnconfirmedError.
func decodePeerError(peer command.Hello, encoded []byte) error {
	err := command.DecodeError(encoded)
	if peer.MayOnlyLearn && (command.ClassesCannotJoin.Has(err) || errors.Is(err, command.ErrAhead) || errors.Is(err, command.ErrFenced)) {
		return &command.UnconfirmedError{Claim: err}
	}
	return err
}

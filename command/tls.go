package command

import (
	"bytes"
	"errors"
	"strings"
	"time"
)

// SettingTLS names the setting that says whether nodes of the cluster need TLS.
const SettingTLS = "tls"

// What it says. Where it is not there, a leader requires TLS once all members have it.
const (
	TLSRequired = "required"
	TLSOptional = "optional"
	// TLSMoving: as without a setting, in a cluster that once required TLS.
	TLSMoving = "moving"
)

// Credential is what a certificate proves of the node at the other end of a connection.
type Credential struct {
	// Site is the node's; Node its id, or its name in certificates that others make.
	Site, Node string
	// Votes: it may vote and lead. Who may not only learns.
	Votes bool
}

// Is reports whether the credential is that of a node. Members are known by their ids, so a certificate for a name
// holds only for ids made of that name and a random part.
func (c Credential) Is(h Hello) bool {
	random, named := strings.CutPrefix(h.ID, h.Name+"-")
	return c.Site == h.Site && (c.Node == h.ID || c.Node == h.Name && named && !strings.Contains(random, "-"))
}

// ErrLearnersCertificate says that a node cannot help its site to become home.
func ErrLearnersCertificate(node string) error {
	return ErrWrongCertificate.With("that of %s is a learner's: a site that is to become home needs the cluster's secret, in --tls-secret-file", node)
}

// ErrOfAnotherSite refuses a node the name of a member that stands elsewhere.
func ErrOfAnotherSite(m Member) error {
	return ErrWrongCertificate.With("%s is a member at site %s: choose another --node, or remove that member first", m.Name, m.Site)
}

// TLSState is how a node's certificate does; the zero value of a node without TLS.
type TLSState struct {
	// Name is what the certificate says of the node.
	Name    string    `json:",omitempty"`
	Expires time.Time `json:",omitzero"`
	// Authorities are the fingerprints of those that are trusted.
	Authorities []string `json:",omitempty"`
	// Problem is why no newer certificate is in force, empty while none is due.
	Problem string `json:",omitempty"`
	// Refused are the hosts of nodes that were refused in the last minute because they speak no TLS.
	Refused []string `json:",omitempty"`
}

// CheckKeyUnencrypted returns an error if a private key in PEM format is protected by a passphrase.
func CheckKeyUnencrypted(key []byte) error {
	if bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED")) {
		return errors.New("the private key is encrypted with a passphrase, which is not supported: decrypt it with 'openssl pkey -in KEY -out NEW'")
	}
	return nil
}

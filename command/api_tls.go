package command

import (
	"bytes"
	"errors"
	"strings"
	"time"
)

// The values of SettingTLS. If the setting does not exist, the leader requires TLS as soon as all
// members support it.
const (
	TLSRequired = "required"
	TLSOptional = "optional"
	// TLSMoving means that TLS is not required yet, but will be as soon as all members support it.
	// It has the same effect as an absent setting, and is used in a cluster that once required TLS.
	TLSMoving = "moving"
)

// TLSUse says whether a member uses TLS between nodes.
type TLSUse string

// The values of TLSUse. Only a leader that uses TLS can tell whether other members do, and only while they are connected.
const (
	TLSUsed    TLSUse = "on"
	TLSUnused  TLSUse = "off"
	TLSUnknown TLSUse = "unknown"
)

// The range of the lifetime of the certificates that a cluster issues.
const (
	MinCertificateLifetime = time.Hour
	MaxCertificateLifetime = 5 * 365 * 24 * time.Hour
)

// Credential is the identity that a certificate proves for the node at the other end of a
// connection.
type Credential struct {
	// Site is the node's site. Node is its ID, or its name if the certificate comes from an
	// external CA.
	Site, Node string
	// Votes is true if the node may vote and lead. Otherwise it may only be a learner.
	Votes bool
	// Edge is true if the node may only be an edge, and not a member of any kind.
	Edge bool
}

// Is reports whether the credential belongs to the node that sent h. Members are identified by
// their IDs, so a certificate for a name is valid only for IDs that consist of that name and a
// random part.
func (c Credential) Is(h Hello) bool {
	random, named := strings.CutPrefix(h.ID, h.Name+"-")
	matchesName := c.Node == h.Name && named && !strings.Contains(random, "-")
	return c.Site == h.Site && (c.Node == h.ID || matchesName)
}

// ErrLearnersCertificate returns the error for a node that cannot take part in promoting its site
// because it has a learner's certificate.
func ErrLearnersCertificate(node string) error {
	return ErrWrongCertificate.With("%s has a learner's certificate: to promote its site, start it with the cluster's secret in --tls-secret-file", node)
}

// ErrOfAnotherSite returns the error for a node that tries to use the name of m, a member at
// another site.
func ErrOfAnotherSite(m Member) error {
	return ErrWrongCertificate.With("%s is a member at site %s: choose another --node, or remove that member first", m.Name, m.Site)
}

const (
	// DefaultCertLifetime is how long an automatic certificate lasts unless --tls-cert-lifetime is set.
	DefaultCertLifetime = 30 * 24 * time.Hour
	// EarlyRenewals is how often a learner or an edge that serves HTTPS renews its certificate in one
	// lifetime, so that nearly all of the lifetime is left when an outage starts.
	EarlyRenewals = 30
)

// TLSState is the status of a node's certificate. It is the zero value for a node without TLS.
type TLSState struct {
	// Name is the identity of the node according to the certificate.
	Name    string    `json:",omitempty"`
	Expires time.Time `json:",omitzero"`
	// Invalid is true if the certificate or its CA has expired or is not yet valid. Other nodes then
	// reject this node, which still serves stale reads.
	Invalid bool `json:",omitempty"`
	// Lifetime is the lifetime of the certificates that the node issues, as a Go duration. It is empty
	// if the node does not have the cluster secret.
	Lifetime string `json:",omitempty"`
	// DefaultLifetime is true if the node issues certificates, and --tls-cert-lifetime is not set.
	DefaultLifetime bool `json:",omitempty"`
	// IssuesForHTTPS is true if the node has issued a certificate to a learner or an edge that serves
	// HTTPS, since it started and within the last 30 days.
	IssuesForHTTPS bool `json:",omitempty"`
	// Authorities lists the fingerprints of the trusted CAs.
	Authorities []string `json:",omitempty"`
	// Problem is the reason why the certificate could not be renewed. It is empty while no renewal
	// is due.
	Problem string `json:",omitempty"`
	// Refused lists the hosts of the nodes that were rejected in the last minute because they do
	// not use TLS.
	Refused []string `json:",omitempty"`
	// WithRetiredCA lists the learners and edges that have shown this voter a certificate from an untrusted CA
	// in the last three minutes, with --tls auto. The voter cannot verify such a certificate.
	WithRetiredCA []string `json:",omitempty"`
}

const (
	// RetiredCA and RetiredCARemedy describe a node in TLSState.WithRetiredCA.
	RetiredCA       = "the certificate is from a CA that is no longer trusted"
	RetiredCARemedy = "put the old cluster secret back as the second line of the voters' secret files; if that secret was stolen, give the node a new join token instead; if the node has a secret file of its own, correct that file"
)

// CheckKeyUnencrypted returns an error if a private key in PEM format is protected by a passphrase.
func CheckKeyUnencrypted(key []byte) error {
	if bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED")) {
		return errors.New("the private key is encrypted with a passphrase, which is not supported: decrypt it with 'openssl pkey -in KEY -out NEW'")
	}
	return nil
}

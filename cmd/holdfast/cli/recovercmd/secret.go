package recovercmd

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/restorecmd"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// secret is the cluster secret, or the reason why it is not available.
type secret struct {
	source      string // a file or an environment variable
	text        []byte
	authorities pki.Authorities
	err         error
}

// wrong returns the error for a secret that the cluster does not use.
func (s secret) wrong() error {
	const remedy = "replace it with the secret file that the voters had last; to rebuild with a new secret instead, also renew ca.pem with holdfast operator ca"
	return cmp.Or(s.err, problem.New(remedy, "%s is not this cluster's current secret", s.source))
}

func (r *run) readSecret() (s secret) {
	file := r.secretFile
	s.text = []byte(os.Getenv(nodeflags.SecretVariable))
	if r.config != nil {
		file = r.config.TLS.SecretFile
	} else if file == "" && len(s.text) == 0 && r.conn.TLS.CAFile != "" {
		file = filepath.Join(filepath.Dir(r.conn.TLS.CAFile), "tls-secret")
	}
	s.source = cmp.Or(file, nodeflags.SecretVariable)
	if file != "" {
		s.text, s.err = os.ReadFile(file)
	}
	if s.err == nil {
		s.authorities, s.err = pki.ParseSecrets(s.text)
	}
	if s.err != nil {
		s.err = problem.New("set tls-secret-file to a copy of the voters' file", "cannot read the cluster secret: %w", s.err)
	}
	return s
}

// checkSecret compares the secret with the CAs of the nodes that have responded, or else with --ca-file. checked is false if there are neither,
// or if all those CAs are unsafe.
func (r *run) checkSecret(unsafeCAs backup.UnsafeCAs) (checked bool, err error) {
	if err := r.secret.checkSafe(unsafeCAs); err != nil {
		return true, err
	}
	var trusted []string
	for _, report := range r.survey.Reports {
		if report.Cluster != "" {
			trusted = append(trusted, report.Authorities...)
		}
	}
	if len(trusted) == 0 && r.config != nil && r.config.TLS.Mode == agent.TLSAuto {
		text, _ := pki.ReadText(r.conn.TLS.CAFile)
		if trust, err := pki.ParseTrust(text); err == nil {
			for _, ca := range trust.Authorities {
				trusted = append(trusted, pki.Fingerprint(ca))
			}
		}
	}
	trusted = slices.DeleteFunc(trusted, unsafeCAs.Has)
	if len(trusted) > 0 && !slices.ContainsFunc(trusted, r.secret.authorities.Has) {
		return true, r.secret.wrong()
	}
	return len(trusted) > 0, nil
}

// readUnsafeCAs returns the CAs that the backup at location records as stolen or removed.
func (r *run) readUnsafeCAs(location string) (backup.UnsafeCAs, error) {
	if len(r.secret.authorities) == 0 || (r.config != nil && r.config.TLS.Mode != agent.TLSAuto) {
		return nil, nil
	}
	files := r.files
	files.Location = location
	return restorecmd.ReadUnsafeCAs(r.cmd, files)
}

// checkSafe returns an error if any line of the secret is unsafe.
func (s secret) checkSafe(unsafeCAs backup.UnsafeCAs) error {
	isUnsafe := func(a *pki.Authority) bool { return unsafeCAs.Has(pki.Fingerprint(a.Cert)) }
	i := slices.IndexFunc(s.authorities, isUnsafe)
	if i < 0 {
		return nil
	}
	remedy := "replace " + s.source + " with the voters' current secret; if there is none, create one with holdfast operator tls-secret, " +
		"renew ca.pem with holdfast operator ca, and give each site a new join token"
	if i > 0 {
		remedy = "remove that line from " + s.source
	}
	reason := unsafeCAs.Reason(pki.Fingerprint(s.authorities[i].Cert))
	return problem.New(remedy, "the backup records that secret %d of %d in %s %s", i+1, len(s.authorities), s.source, reason)
}

// obstacle returns the reason why this command cannot promote a healthy learner, or nil.
func (r *run) obstacle(m command.Standing) error {
	switch report := r.reportOf(m.ID); {
	case report.Address == "":
		return errors.New("its client port gave no report to this host; check --http-addr and the token")
	case !m.MayOnlyLearn:
		return nil
	case len(report.Authorities) == 0:
		return errors.New("it needs a voter's certificate from your CA")
	case !route.Encrypted(report.Address):
		return errors.New("it needs the cluster secret, which is sent only over HTTPS; add its HTTPS address to --http-addr, or start it with --tls-secret-file")
	case !r.secret.authorities.Has(report.Authorities[0]):
		return r.secret.wrong()
	}
	return nil
}

// giveSecret sends the secret to the seed. Whatever the connection flags allow, the server must prove with a
// certificate from the secret's own CA that it is the node that the plan has named.
func (r *run) giveSecret(seed *command.Standing) error {
	conn := r.conn
	conn.Addresses = []string{r.addressOf(seed.ID)}
	conf, addresses, err := conn.Secure()
	if err != nil {
		return err
	}
	if conf == nil {
		return fmt.Errorf("%s no longer responds over HTTPS", seed.Name)
	}
	conf.InsecureSkipVerify, conf.RootCAs = false, x509.NewCertPool()
	for _, ca := range r.secret.authorities.Roots() {
		conf.RootCAs.AddCert(ca)
	}
	conf.VerifyConnection = func(cs tls.ConnectionState) error {
		if name, err := pki.NameOf(cs.PeerCertificates[0]); err != nil || name.Node != seed.ID || name.Site != seed.Site || name.Role == command.RoleEdge {
			return fmt.Errorf("the certificate is not that of %s at site %s", seed.Name, seed.Site)
		}
		return nil
	}
	token, err := conn.Secret()
	if err != nil {
		return err
	}
	c, err := client.New(client.Config{Addresses: addresses, Token: token, TLS: conf})
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.GiveSecret(r.cmd.Context(), r.secret.text)
	return err
}

package devcluster

import (
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func (c Config) secretFile() string { return filepath.Join(c.Dir, "tls-secret") }

// CAFile returns the path of the file with the CA of the nodes' certificates, for use by clients.
func (c Config) CAFile() string { return filepath.Join(c.Dir, "ca.pem") }

// tokenLife is the lifetime of the join tokens.
const tokenLife = 24 * time.Hour

// prepareTLS generates the cluster secret if there is none, and derives the CA file and the join
// tokens from it.
func (c *Config) prepareTLS() error {
	secret, err := os.ReadFile(c.secretFile())
	if os.IsNotExist(err) {
		secret = []byte(pki.NewSecret() + "\n")
		err = os.WriteFile(c.secretFile(), secret, 0o600)
	}
	if err != nil {
		return problem.File(c.secretFile(), err)
	}
	authorities, err := pki.ParseSecrets(secret)
	if err != nil {
		return problem.New("remove the file", "%s is corrupt: %w", c.secretFile(), err)
	}
	if err := os.WriteFile(c.CAFile(), pki.EncodeCertificates(authorities.Roots()), 0o644); err != nil {
		return problem.File(c.CAFile(), err)
	}
	c.tokens = map[string]string{}
	for _, n := range c.Nodes() {
		if n.Role.MayVote() {
			continue
		}
		if c.tokens[n.Site], err = authorities.NewToken(n.Role, n.Site, time.Now().Add(tokenLife)); err != nil {
			return err
		}
	}
	return nil
}

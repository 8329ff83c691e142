package agentcmd

import (
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkTLS validates all of the agent's TLS settings.
func (c *Config) checkTLS(mode string) error {
	t := &c.TLS
	if err := nodeflags.CheckTLSFlags(mode, t); err != nil {
		return err
	}
	switch {
	case t.Mode == agent.TLSOff && c.HTTPS != "":
		return problem.New("add --tls auto, or --tls files", "--https needs a certificate, but TLS is off")
	case t.ClientCAFile != "" && c.HTTPS == "":
		return problem.New("add --https", "--client-ca applies only to the HTTPS port, which is not set")
	case t.Mode == agent.TLSAuto && c.BootstrapExpect > 0 && t.SecretFile == "" && t.Secret == "":
		return problem.New("create one with holdfast operator tls-secret, and copy it to every voter",
			"the first voters need the cluster secret, in --tls-secret-file or %s", nodeflags.SecretVariable)
	case t.Lifetime != pki.Lifetime && (t.Mode != agent.TLSAuto || (t.SecretFile == "" && t.Secret == "")):
		return problem.New("set it on the voters, with --tls auto",
			"--tls-cert-lifetime applies only to a node that issues certificates with the cluster secret")
	}
	return inRange("--tls-cert-lifetime", t.Lifetime, command.MinCertificateLifetime, command.MaxCertificateLifetime)
}

package agentcmd

import (
	"os"

	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/agent"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// SecretVariable names the environment variable that holds the cluster secret if no file does.
// There is no flag for the secret, because other users on the host can see command lines.
const SecretVariable = "HOLDFAST_TLS_SECRET"

// AddTLSFlags adds the flags that select the source of a node's certificate.
func AddTLSFlags(fs *pflag.FlagSet, mode *string, t *agent.TLS) {
	fs.StringVar(mode, "tls", string(agent.TLSOff), "encrypt connections: auto (the cluster makes its certificates), files (yours), or off")
	fs.StringVar(&t.SecretFile, "tls-secret-file", "", "file with the cluster's secret, for --tls auto on hosts that may vote")
	fs.StringVar(&t.JoinToken, "join-token", "", "what a new node without the secret enters with, for --tls auto")
	fs.StringVar(&t.CertFile, "tls-cert", "", "file with the certificate of this node, for --tls files")
	fs.StringVar(&t.KeyFile, "tls-key", "", "file with its key")
	fs.StringVar(&t.CAFile, "tls-ca", "", "file with the authorities that other nodes have certificates of")
}

// CheckTLSFlags validates the flags of AddTLSFlags, and completes t.
func CheckTLSFlags(mode string, t *agent.TLS) error {
	t.Mode, t.Secret = agent.TLSMode(mode), os.Getenv(SecretVariable)
	files := t.CertFile != "" || t.KeyFile != "" || t.CAFile != ""
	auto := t.SecretFile != "" || t.JoinToken != ""
	switch {
	case t.Mode != agent.TLSOff && t.Mode != agent.TLSAuto && t.Mode != agent.TLSFiles:
		return problem.New("give auto, files or off", "--tls %q is not known", mode)
	case t.Mode == agent.TLSOff && (files || auto):
		return problem.New("add --tls auto, or --tls files", "certificates or secrets are given, but TLS is off")
	case t.Mode == agent.TLSAuto && files:
		return problem.New("use --tls files", "--tls auto takes no certificate from files")
	case t.Mode == agent.TLSFiles && auto:
		return problem.New("use --tls auto", "--tls files takes neither a secret nor a join token")
	case t.Mode == agent.TLSFiles && (t.CertFile == "" || t.KeyFile == "" || t.CAFile == ""):
		return problem.New("give all three", "--tls files needs --tls-cert, --tls-key and --tls-ca")
	}
	return nil
}

// checkTLS validates all of the agent's TLS settings.
func (c *Config) checkTLS(mode string) error {
	t := &c.TLS
	if err := CheckTLSFlags(mode, t); err != nil {
		return err
	}
	switch {
	case t.Mode == agent.TLSOff && c.HTTPS != "":
		return problem.New("add --tls auto, or --tls files", "--https needs a certificate, and TLS is off")
	case t.ClientCAFile != "" && c.HTTPS == "":
		return problem.New("add --https", "--client-ca is for clients that speak TLS, and there is no port for them")
	case t.Mode == agent.TLSAuto && c.BootstrapExpect > 0 && t.SecretFile == "" && t.Secret == "":
		return problem.New("make one with 'holdfast operator tls-secret', and give the same to each voter", "the first voters need the cluster's secret, in --tls-secret-file or %s", SecretVariable)
	}
	return nil
}

// Package nodeflags has the flags that describe a node, for the agent and for the commands that prepare one.
package nodeflags

import (
	"os"

	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// SecretVariable names the environment variable that holds the cluster secret if no file does.
// There is no flag for the secret, because other users on the host can see command lines.
const SecretVariable = "HOLDFAST_TLS_SECRET"

// AddTLSFlags adds the flags that select the source of a node's certificate.
func AddTLSFlags(fs *pflag.FlagSet, mode *string, t *agent.TLS) {
	fs.StringVar(mode, "tls", string(agent.TLSOff), "TLS `mode`: auto (the cluster issues the certificates), files (you provide them) or off")
	fs.StringVar(&t.SecretFile, "tls-secret-file", "", "`file` with the cluster secret, for voters and spares with --tls auto")
	fs.StringVar(&t.JoinToken, "join-token", "", "join `token` with which a new node that lacks the cluster secret gets its certificate, for --tls auto")
	fs.StringVar(&t.CertFile, "tls-cert", "", "`file` with this node's certificate, for --tls files")
	fs.StringVar(&t.KeyFile, "tls-key", "", "`file` with this node's private key, for --tls files")
	fs.StringVar(&t.CAFile, "tls-ca", "", "`file` with the CA certificates that verify other nodes, for --tls files")
}

// CheckTLSFlags validates the flags of AddTLSFlags, and completes t.
func CheckTLSFlags(mode string, t *agent.TLS) error {
	t.Mode, t.Secret = agent.TLSMode(mode), os.Getenv(SecretVariable)
	files := t.CertFile != "" || t.KeyFile != "" || t.CAFile != ""
	auto := t.SecretFile != "" || t.JoinToken != ""
	switch {
	case t.Mode != agent.TLSOff && t.Mode != agent.TLSAuto && t.Mode != agent.TLSFiles:
		return problem.New("use auto, files or off", "--tls %q is not valid", mode)
	case t.Mode == agent.TLSOff && (files || auto):
		return problem.New("add --tls auto, or --tls files", "a certificate, secret or join token is set, but TLS is off")
	case t.Mode == agent.TLSAuto && files:
		return problem.New("use --tls files", "--tls auto does not use certificate files")
	case t.Mode == agent.TLSFiles && auto:
		return problem.New("use --tls auto", "--tls files does not use a cluster secret or a join token")
	case t.Mode == agent.TLSFiles && (t.CertFile == "" || t.KeyFile == "" || t.CAFile == ""):
		return problem.New("set all three", "--tls files needs --tls-cert, --tls-key and --tls-ca")
	}
	return nil
}

// CheckName returns an error unless the value of the given flag matches siterules.NamePattern.
func CheckName(flag, value string) error {
	if siterules.NamePattern.MatchString(value) {
		return nil
	}
	return problem.New("use up to 63 letters, digits, dots, dashes and underscores, beginning with a letter or digit",
		"--%s %q is not a valid name", flag, value)
}

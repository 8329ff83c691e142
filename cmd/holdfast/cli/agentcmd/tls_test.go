package agentcmd

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
)

func TestCommand_ChecksTheClusterSecretAndTheLifetime(t *testing.T) {
	t.Setenv(nodeflags.SecretVariable, "")
	const secret, rejected = " --tls-secret-file secret", "must not have the cluster secret"
	for flags, want := range map[string]string{
		"--role edge --validate" + secret:    rejected,
		"--role edge" + secret:               "", // an earlier release has accepted it
		"--tls-cert-lifetime 8760h" + secret: "",
		"--tls-cert-lifetime 5m" + secret:    "out of range",
		"--tls-cert-lifetime 8760h":          "applies only to a node that issues certificates",
	} {
		cmd := NewCommand(func(context.Context, Config) error { return nil })
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		cmd.SetArgs(strings.Fields("--node a --site shop --join n1:8300 --tls auto --data-dir " + t.TempDir() + " " + flags))
		if err := cmd.Execute(); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", flags, err, want)
		}
	}
}

package agentcmd

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestAgent_NoticesForgottenSafeguards(t *testing.T) {
	for name, value := range map[string]string{"client-ca": "ca.pem", "allow-clients": "10.0.0.0/8", "allow-nodes": "10.0.0.0/8", "require-tls": "true"} {
		base := "agent --node e1 --site east --join n1:8300 --tls auto --https 10.0.0.1:8501 --data-dir " + t.TempDir()
		for _, step := range []struct {
			flags        string
			warns, fails bool
		}{
			{flags: " --" + name + "=" + value},
			{fails: true},
			{flags: " --strict=false", warns: true},
			{flags: " --strict", fails: true},
			{flags: " --remove-safeguard nonsense", fails: true},
			{flags: " --remove-safeguard " + name},
			{},
		} {
			cfg, _, err := ReadConfig(t.Context(), strings.Fields(base+step.flags))
			if (err != nil) != step.fails || (len(cfg.Warnings) > 0) != step.warns {
				t.Fatalf("%s, %+v: got warnings %q and error %v", name, step, cfg.Warnings, err)
			}
			if err == nil {
				cfg.recordSafeguards(hclog.NewNullLogger())
			}
		}
	}
}

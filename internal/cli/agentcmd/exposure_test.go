package agentcmd

import (
	"strings"
	"testing"
)

func TestAgent_ReportsOpenPorts(t *testing.T) {
	const https = "--tls auto --raft 10.0.0.1:8300 --https 10.0.0.1:8501"
	for flags, want := range map[string]string{
		"":                      "",
		https:                   "",
		https + " --http=":      "",
		"--raft 10.0.0.1:8300":  "peer port",
		https + " --http :8500": "client port",
		https + " --http :8500 --client-ca ca.pem": "--client-ca requires",
		https + " --client-ca=":                    "--client-ca is empty",
		"--allow-clients=":                         "--allow-clients is empty",
		"--allow-nodes=":                           "--allow-nodes is empty",
	} {
		args := append(strings.Fields("agent --node e1 --site east --join n1:8300 "+flags), "--data-dir", t.TempDir())
		cfg, _, err := ReadConfig(t.Context(), args)
		if got := strings.Join(cfg.Warnings, "\n"); err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got warnings %q and error %v, want a warning with %q", flags, got, err, want)
		}
		_, _, err = ReadConfig(t.Context(), append(args, "--require-tls"))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s --require-tls: got %v, want an error with %q", flags, err, want)
		}
	}
}

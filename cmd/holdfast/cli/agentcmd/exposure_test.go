package agentcmd

import (
	"os"
	"strings"
	"testing"
)

func TestAgent_RequireTLSRejectsPlainPorts(t *testing.T) {
	const https = "--tls auto --raft 10.0.0.1:8300 --https 10.0.0.1:8501"
	for flags, want := range map[string]string{
		"":                                 "",
		https:                              "",
		https + " --http=":                 "",
		"--raft 10.0.0.1:8300":             "peer port",
		https + " --http :8500 --insecure": "client port",
		https + " --client-ca=":            "--client-ca is empty",
		"--allow-clients=":                 "--allow-clients is empty",
		"--allow-nodes=":                   "--allow-nodes is empty",
	} {
		args := append(strings.Fields("agent --node e1 --site east --join n1:8300 --require-tls "+flags), "--data-dir", t.TempDir())
		_, _, err := ReadConfig(t.Context(), args)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want an error with %q", flags, err, want)
		}
	}
}

func TestAgent_RejectsIneffectiveSafeguards(t *testing.T) {
	dir := t.TempDir()
	args := strings.Fields("agent --node e1 --site east --join n1:8300 --data-dir " + dir)
	for variable, want := range map[string]string{
		"ACLS=true": "HOLDFAST_ACL?", "ALLOW_CLIENT=10.0.0.1": "HOLDFAST_ALLOW_CLIENTS?", "ALLOW_NODES=": "is empty",
		"ACL_ENABLED=true": "HOLDFAST_ACL?", "ENABLE_TLS=1": "HOLDFAST_TLS?", "ACL=": "is empty", "TLS=": "",
		"CLIENT_CERT=a": "", "CA_FILE=a": "", "TOKEN=a": "", "URL=a": "", "STRICT=1": "", "HTTP_ADDR=a": "",
	} {
		name, value, _ := strings.Cut(variable, "=")
		t.Run(name, func(t *testing.T) {
			t.Setenv("HOLDFAST_"+name, value)
			_, _, err := ReadConfig(t.Context(), args)
			if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		})
	}
	cfg, _, err := ReadConfig(t.Context(), append(args, "--audit-log", dir+"/audit.log"))
	if got := strings.Join(cfg.Warnings, "\n"); err != nil || !strings.Contains(got, "inside the data directory") {
		t.Errorf("got warnings %q and error %v", got, err)
	}
}

func TestAgent_RejectsNullSafeguards(t *testing.T) {
	for name, text := range map[string]string{"c.yaml": "allow-nodes:\n", "c.json": `{"client-ca": null}`} {
		path := t.TempDir() + "/" + name
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, _, err := ReadConfig(t.Context(), strings.Fields("agent --node e1 --site east --join n1:8300 --data-dir "+t.TempDir()+" --config "+path))
		if err == nil || !strings.Contains(err.Error(), "restricts nothing") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

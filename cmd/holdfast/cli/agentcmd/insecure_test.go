package agentcmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func TestValidate_RejectsOpenPorts(t *testing.T) {
	const (
		first  = "--home --bootstrap-expect 1 "
		joins  = "--join 192.0.2.9:8300 "
		tls    = "--tls auto "
		plain  = "--http 192.0.2.1:8500 "
		https  = tls + "--https 192.0.2.1:8501 "
		peer   = "--raft 192.0.2.1:8300 "
		client = "client port 192.0.2.1:850"
	)
	for flags, want := range map[string]string{
		first:                                "",
		first + "--http [::1]:8500":          "",
		first + "--http localhost:8500":      "",
		first + "--http unix:///run/hf.sock": "",
		first + plain + peer + "--insecure":  "",
		first + plain + "--acl":              "",
		first + plain + peer + tls + "--acl": "",
		first + https + "--client-ca ca.pem": "",
		joins + plain + peer + tls:           "", // the cluster decides
		joins + "--role edge --http :8500":   "",

		first + plain:                                                 client,
		first + https:                                                 client,
		first + plain + "--strict=false":                              client,
		first + plain + "--acl --acl-default allow":                   "allow by default",
		first + plain + "--allow-clients 192.0.2.0/24":                client,
		first + plain + https + "--client-ca ca.pem":                  client + "0",
		first + "--http :8500":                                        "client port :8500",
		first + "--http [::]:8500":                                    "client port [::]:8500",
		first + peer + "--acl":                                        "peer port 192.0.2.1:8300",
		first + peer + "--acl --allow-nodes 192.0.2.0/24":             "peer port",
		first + "--raft 0.0.0.0:8300 --advertise-raft 127.0.0.1:8300": "peer port",
		joins + peer + "--acl":                                        "peer port",
		joins + peer + "--role edge --acl":                            "peer port",
	} {
		args := append(strings.Fields("agent --validate --node n1 --site a "+flags), "--data-dir", t.TempDir())
		t.Setenv("HOLDFAST_TLS_SECRET", "")
		if strings.Contains(flags, tls) {
			t.Setenv("HOLDFAST_TLS_SECRET", strings.Repeat("0123456789abcdef", 4))
		}
		_, _, err := ReadConfig(t.Context(), args)
		if (err == nil) != (want == "") {
			t.Errorf("%s: got %v, want an error with %q", flags, err, want)
			continue
		}
		for _, text := range []string{want, "holdfast init", "--insecure"} {
			if err != nil && !strings.Contains(cliutil.Explain(err), text) {
				t.Errorf("%s: %q lacks %q", flags, cliutil.Explain(err), text)
			}
		}
	}
}

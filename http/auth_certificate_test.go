package http

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http/httptest"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

type certifiedAs string

func (name certifiedAs) ConnectionState() tls.ConnectionState {
	chain := []*x509.Certificate{{DNSNames: []string{string(name)}}}
	return tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
}

func TestClientCertificate_IsLookedUpOnLeaderBeforeDenial(t *testing.T) {
	s := newGuarded(t)
	s.json(new(any), s.root, "PUT", "/v1/acl/policy", `{"Name": "p", "Rules": "key \"open\" { policy = \"read\" }"}`)
	s.json(new(any), s.root, "PUT", "/v1/acl/token/"+acl.Anonymous, `{"Policies": [{"Name": "p"}]}`)
	s.tokens.Changed = func() uint64 { return 0 } // simulates a replica that receives no updates
	get := func(key string, status, questions int) {
		t.Helper()
		asked := 0
		s.tokens.Read = func(ctx context.Context, newest bool, fn func(command.View) error) error {
			if newest {
				asked++
			}
			return s.ReadTokens(ctx, newest, fn)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequestWithContext(context.WithValue(t.Context(), tlsConnKey{}, certifiedAs("deploy")), "GET", keyPath+key, nil))
		if w.Code != status || asked != questions {
			t.Errorf("%s: %d after %d questions, want %d after %d", key, w.Code, asked, status, questions)
		}
	}
	get("open", 404, 0)
	get("closed", 403, 1)
	s.json(new(any), s.root, "PUT", "/v1/acl/token", `{"Certificates": ["deploy"], "Policies": [{"Name": "global-management"}]}`)
	get("closed", 404, 1)
	get("closed", 404, 0)
}

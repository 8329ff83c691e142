package agenttest

import (
	"context"
	"errors"
	"net/http"
	"os"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// ExpectAnonymous waits until the hosts respond with the status to a read without a token.
func (w *World) ExpectAnonymous(status int, hosts ...*Host) {
	w.Helper()
	for _, h := range hosts {
		w.Within(SettleTime, h.Name+" responds with "+http.StatusText(status), func() bool {
			got, _ := h.Request(http.MethodGet, "/v1/kv/key?stale", "", "", "")
			return got == status
		})
	}
}

func RestartWithACL(flags agent.ACL, hosts ...*Host) {
	for _, h := range hosts {
		Stop(h)
		h.Config.ACL = flags
		h.World.Start(h)
	}
}

func (w *World) BootstrapAt(h *Host) {
	w.Helper()
	token, _, err := h.As("").BootstrapACL(w.Ctx, "")
	w.Must(err)
	w.Token = token.SecretID
}

const (
	Day = 24 * time.Hour
	// To1970 takes a clock from the start of virtual time to 1970.
	To1970     = -10957 * Day
	YearsAhead = 9 * 365 * Day
)

// RestartWithSkew stops hosts, and starts them again after a time with their clocks off by skew.
func RestartWithSkew(off, skew time.Duration, hosts ...*Host) {
	Stop(hosts...)
	time.Sleep(off)
	for _, h := range hosts {
		h.Skew = skew
	}
	Launch(hosts...)
}

// AwaitStaleRead waits until each host serves the key "key", and returns the last response.
func (w *World) AwaitStaleRead(hosts ...*Host) (meta client.Meta) {
	w.Helper()
	for _, h := range hosts {
		w.Within(5*time.Second, h.Name+" serves its data", func() bool {
			var err error
			_, meta, err = h.KV().Get(w.Ctx, "key", client.Stale())
			return err == nil
		})
	}
	return meta
}

// AwaitConnected waits until each host can serve a consistent read.
func (w *World) AwaitConnected(hosts ...*Host) {
	w.Helper()
	for _, h := range hosts {
		w.Within(3*time.Minute, h.Name+" is connected", func() bool {
			_, _, err := h.KV().Get(w.Ctx, "key", client.Consistent())
			return err == nil
		})
	}
}

// AwaitExitAsRemoved waits until each host has exited because of its removal, and left no edge's replica.
func (w *World) AwaitExitAsRemoved(hosts ...*Host) {
	w.Helper()
	for _, h := range hosts {
		w.Within(time.Minute, h.Name+" exits", h.HasExited)
		if !errors.Is(h.Err, command.ErrRemoved) || edgedb.Exists(h.Config.DataDir) {
			w.Errorf("%s has exited with %v; it has a replica: %v", h, h.Err, edgedb.Exists(h.Config.DataDir))
		}
		Stop(h)
	}
}

// Tear replaces the contents of a file with zeros.
func Tear(path string) error { return os.WriteFile(path, make([]byte, 200), 0o600) }

// AddAuthMethod creates the auth method "tills", whose tokens may write all keys, and returns the
// issuer of its JWTs.
func (h *Host) AddAuthMethod(scope string) *logintest.Issuer {
	h.World.Helper()
	issuer, c := logintest.New("https://issuer.test"), h.KV()
	_, _, err := c.PutPolicy(h.World.Ctx, client.Policy{Name: "till", Rules: `key_prefix "" { policy = "write" }`})
	h.World.Must(err)
	_, _, err = c.CreateAuthMethod(h.World.Ctx, client.AuthMethod{Name: "tills", Type: "jwt", TokenScope: scope, Config: map[string]any{
		"JWTValidationPubKeys": []string{issuer.PublicKey()}, "JWTSupportedAlgs": []string{"ES256"}, "BoundAudiences": []string{logintest.Audience},
	}})
	h.World.Must(err)
	_, _, err = c.PutBindingRule(h.World.Ctx, client.BindingRule{AuthMethod: "tills", BindType: "policy", BindName: "till"})
	h.World.Must(err)
	return issuer
}

func Bearer(jwt string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return jwt, nil }
}

const ClusterSecret = "the secret of a simulated cluster"

// UseTLS gives the voters the cluster's secret, and each other node a join token of its own.
func (w *World) UseTLS() {
	w.Configure = func(cfg *agent.Config) {
		cfg.TLS = agent.TLS{Mode: agent.TLSAuto, Secret: ClusterSecret}
		if !cfg.Home {
			cfg.TLS.Secret, cfg.TLS.JoinToken = "", w.JoinToken(cfg.Role, cfg.Site)
		}
	}
}

func (w *World) JoinToken(role command.Role, site string) string {
	authorities, err := pki.ParseSecrets([]byte(ClusterSecret))
	w.Must(err)
	token, err := authorities.NewToken(role, site, time.Now().Add(time.Hour))
	w.Must(err)
	return token
}

// StartHomeWithACLs starts one voter, and gives the hosts' clients a management token.
func (w *World) StartHomeWithACLs() *Host {
	before := w.Configure
	w.Configure = func(cfg *agent.Config) {
		cfg.ACL.Enabled = true
		if before != nil {
			before(cfg)
		}
	}
	n1 := w.StartHome(1)
	token, _, err := n1.KV().BootstrapACL(w.Ctx, "")
	w.Must(err)
	w.Token = token.SecretID
	return n1
}

// CreateToken creates a token that may write all keys at the given sites, with a policy of its own.
func (h *Host) CreateToken(name string, sites ...string) client.Token {
	h.World.Helper()
	policy, _, err := h.KV().PutPolicy(h.World.Ctx, client.Policy{Name: name, Rules: `key_prefix "" { policy = "write" }`})
	h.World.Must(err)
	token, _, err := h.KV().PutToken(h.World.Ctx, client.Token{Description: name, Policies: []client.Link{{ID: policy.ID}}, Sites: sites})
	h.World.Must(err)
	return token
}

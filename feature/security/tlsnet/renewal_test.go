package tlsnet

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// pass advances virtual time by d.
func (w *world) pass(d time.Duration) { <-time.After(d) }

// voter starts a node whose secret file holds the constant secret. replace rewrites the file and
// waits for the node to reload it.
func (w *world) voter(name string) (s *side, replace func(secrets ...string)) {
	file := filepath.Join(w.TempDir(), "secret")
	replace = func(secrets ...string) {
		w.must(os.WriteFile(file, []byte(strings.Join(secrets, "\n")), 0o600))
		w.pass(2 * time.Second)
	}
	replace(secret)
	s = w.node(name, "home", &pki.Config{SecretFile: file})
	go s.keeper.Run(w.Context())
	return s, replace
}

// byToken returns the configuration of a node at the site east, with a join token signed with the
// constant secret.
func (w *world) byToken(role command.Role, members ...string) *pki.Config {
	authorities, err := pki.ParseSecrets([]byte(secret))
	w.must(err)
	token, err := authorities.NewToken(role, "east", time.Now().Add(time.Hour))
	w.must(err)
	return &pki.Config{Role: role, Token: token, KeptFile: filepath.Join(w.TempDir(), "kept"), Members: func() []string { return members }}
}

// restart returns a new Keeper for cfg, as after a restart of the node.
func (w *world) restart(cfg *pki.Config) *pki.Keeper {
	w.Helper()
	k := pki.New(*cfg)
	w.must(k.Begin(w.Context()))
	return k
}

func (w *world) wantSameAuthorities(when string, got, want *pki.Keeper) {
	w.Helper()
	if got, want := got.State(), want.State(); !slices.Equal(got.Authorities, want.Authorities) || got.Problem != "" {
		w.Errorf("%s: %+v, want the authorities %v", when, got, want.Authorities)
	}
}

func TestRotation_LearnerFollowsMostAdvancedVoter(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1, replace1 := w.voter("n1")
		n2, replace2 := w.voter("n2")
		e1 := w.node("e1", "east", w.byToken(command.RoleLearner, "n1:1", "n2:1"))
		go e1.keeper.Run(w.Context())
		for _, secrets := range [][]string{{other, secret}, {other}} {
			replace2(secrets...)
			for _, voter := range []*side{n2, n1} {
				_, _, err := w.connect(voter, e1, "e1:1")
				w.must(err)
				w.pass(10 * time.Second)
				w.wantSameAuthorities("after meeting "+voter.keeper.State().Name, e1.keeper, n2.keeper)
			}
			replace1(secrets...)
		}
	})
}

// The learner's join token has not expired, and names the old CA. It must not lead the learner back
// to a host that still has the old secret, unlike a token that the operator gives it afterwards.
func TestRotation_OldJoinTokenDoesNotBringBackARemovedCA(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1, replace := w.voter("n1")
		forgotten, _ := w.voter("n2")
		cfg := w.byToken(command.RoleLearner, "n1:1", "n2:1")
		e1 := w.node("e1", "east", cfg)
		running, stop := context.WithCancel(w.Context())
		defer stop()
		go e1.keeper.Run(running)
		for _, secrets := range [][]string{{other, secret}, {other}} {
			replace(secrets...)
			_, _, err := w.connect(n1, e1, "e1:1")
			w.must(err)
			w.pass(10 * time.Second)
		}
		_, _, _ = w.connect(e1, forgotten, "n2:1") // An unknown CA makes the learner renew its certificate.
		w.pass(10 * time.Second)
		w.wantSameAuthorities("after meeting the old CA", e1.keeper, n1.keeper)
		stop()

		cfg.Members = func() []string { return []string{"n2:1"} }
		renewed := func(host string) *pki.Keeper {
			cfg.Hosts = []string{host}
			k := w.restart(cfg)
			ctx, cancel := context.WithTimeout(w.Context(), 10*time.Second)
			defer cancel()
			k.Run(ctx)
			return k
		}
		if got, want := renewed("moved.example.org").State().Authorities, n1.keeper.State().Authorities; !slices.Equal(got, want) {
			w.Errorf("after a restart, the learner trusts %v, want %v", got, want)
		}
		cfg.Token = w.byToken(command.RoleLearner).Token
		w.wantSameAuthorities("with a new token", renewed("moved.example.org"), forgotten.keeper)
	})
}

func TestRotation_JoinTokenValidWhileItsSecretIsTrusted(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1, replace := w.voter("n1")
		replace(other, secret)
		w.wantSameAuthorities("entered", w.node("e1", "east", w.byToken(command.RoleLearner, "n1:1")).keeper, n1.keeper)
	})
}

func TestKeeper_RetriesStoringCertificate(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1, _ := w.voter("n1")
		cfg := w.byToken(command.RoleLearner, "n1:1")
		w.must(os.Mkdir(cfg.KeptFile+".new", 0o700)) // This blocks the temporary file.
		e1 := w.node("e1", "east", cfg)
		go e1.keeper.Run(w.Context())
		w.pass(10 * time.Minute)
		if e1.keeper.State().Problem == "" {
			w.Error("nothing says that it is not kept")
		}
		w.must(os.Remove(cfg.KeptFile + ".new"))
		w.pass(2 * time.Minute)
		cfg.Token = ""
		w.wantSameAuthorities("after a restart", w.restart(cfg), n1.keeper)
	})
}

func TestKeeper_RenewsWhenHostsOrRoleChange(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		w.voter("n1")
		cfg := w.byToken(command.RoleLearner, "n1:1")
		w.node("e1", "east", cfg)
		cfg.Role, cfg.Token = command.RoleVoter, w.byToken(command.RoleVoter).Token
		if name := w.restart(cfg).Current().Name; name.Role != command.RoleVoter {
			w.Errorf("with a voter's token it is %s", name)
		}
		cfg.Hosts = []string{"moved.example.org", "192.0.2.1"}
		moved := w.restart(cfg)
		go moved.Run(w.Context())
		w.pass(time.Second)
		have := moved.Current()
		for _, host := range cfg.Hosts {
			w.must(have.Certificate.Leaf.VerifyHostname(host))
		}
		w.pass(time.Hour)
		if moved.Current() != have {
			w.Error("it is renewed again")
		}
	})
}

func TestKeeper_StartsWhileCutOffAndRenewsLater(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		w.node("n1", "home", &pki.Config{Secret: secret})
		w.node("silent", "home", nil)
		cfg := w.byToken(command.RoleLearner, "n1:1")
		first := w.node("e1", "east", cfg).keeper.State().Expires
		w.pass(pki.Lifetime * 3 / 4)
		began := time.Now()
		const away = 10 * time.Minute
		cfg.Members = func() []string {
			if time.Since(began) < away {
				return []string{"silent:1"}
			}
			return []string{"n1:1"}
		}
		e1 := w.restart(cfg)
		if took := time.Since(began); took > 0 {
			w.Errorf("the start took %v", took)
		}
		go e1.Run(w.Context())
		w.pass(away + 2*time.Minute)
		if !e1.State().Expires.After(first) {
			w.Errorf("not renewed: %+v", e1.State())
		}
	})
}

func TestKeeper_InProcessRestartSurvivesUnusableFiles(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		file := filepath.Join(w.TempDir(), "secret")
		w.must(os.WriteFile(file, []byte(secret), 0o600))
		cfg := &pki.Config{SecretFile: file, Last: new(atomic.Pointer[pki.Credentials])}
		w.node("n1", "home", cfg)
		w.must(os.Remove(file))
		for _, cfg.CertFile = range []string{"", file} {
			if state := w.restart(cfg).State(); state.Name == "" || state.Problem == "" {
				w.Errorf("%+v, want a certificate and a problem", state)
			}
		}
	})
}

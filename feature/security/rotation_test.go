package security_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

const oldSecret, newSecret = agenttest.ClusterSecret, "new" + agenttest.ClusterSecret

// startWithSecretFile starts a voter, and returns the function that replaces the lines of its secret file.
func startWithSecretFile(w *agenttest.World) (n1 *agenttest.Host, setSecrets func(lines ...string)) {
	file := filepath.Join(w.TempDir(), "secret")
	setSecrets = func(lines ...string) {
		w.Must(os.WriteFile(file+".new", []byte(strings.Join(lines, "\n")), 0o600))
		w.Must(os.Rename(file+".new", file))
	}
	setSecrets(oldSecret)
	w.UseTLS()
	withTokens := w.Configure
	w.Configure = func(cfg *agent.Config) {
		withTokens(cfg)
		if cfg.Home {
			cfg.TLS.Secret, cfg.TLS.SecretFile = "", file
		}
	}
	return w.StartHome(1), setSecrets
}

// awaitRotation waits until the conditions about the rotation are those in want, each written as "code:subject".
func awaitRotation(h *agenttest.Host, limit time.Duration, want ...string) {
	h.World.Helper()
	h.World.Within(limit, strings.Join(want, " "), func() bool {
		all, _, err := h.KV().Conditions(h.World.Ctx)
		var got []string
		for _, c := range all.Conditions {
			if strings.HasPrefix(c.Code, "rotation_") || c.Code == "join_token_outdated" {
				got = append(got, c.Code+":"+c.Subject)
			}
		}
		slices.Sort(got)
		return err == nil && slices.Equal(got, want)
	})
}

func TestRotation_ReachesEdgesBehindARelayAndLosesNoWrite(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1, setSecrets := startWithSecretFile(w)
		shop := w.StartSite("shop", 2)
		w.Throttle("shop", 50_000)
		var writing sync.WaitGroup
		ctx, stopWriting := context.WithCancel(w.Ctx)
		defer writing.Wait()
		defer stopWriting()
		written := make([]map[string]string, len(shop))
		for i, h := range shop {
			written[i] = map[string]string{}
			writing.Go(func() {
				for ctx.Err() == nil {
					key, value := fmt.Sprintf("%s/%d", h, len(written[i])), w.Noise(2000)
					if status, body := h.Request(http.MethodPut, "/v1/kv/"+key, value, "", ""); status != http.StatusOK {
						w.Errorf("a write at %s: %d %s", h, status, body)
						return
					}
					written[i][key] = value
				}
			})
		}

		setSecrets(newSecret, oldSecret)
		awaitRotation(n1, 20*time.Second, "rotation_ready:cluster")
		setSecrets(newSecret)
		awaitRotation(n1, 25*time.Second, "rotation_finished:cluster")
		stopWriting()
		writing.Wait()
		for i, h := range shop {
			if cas := h.Status().TLS.Authorities; len(cas) != 1 {
				w.Errorf("%s trusts %q", h, cas)
			}
			for _, reader := range append([]*agenttest.Host{n1}, shop...) {
				records, _, err := reader.KV().List(w.Ctx, h.Name+"/", client.Consistent())
				w.Must(err)
				stored := map[string]string{}
				for _, r := range records {
					stored[r.Key] = string(r.Value)
				}
				if len(stored) == 0 || !maps.Equal(stored, written[i]) {
					w.Errorf("the %d keys at %s differ from the %d that %s has written", len(stored), reader, len(written[i]), h)
				}
			}
		}
	})
}

func TestRotation_IsUnfinishedUntilEverySiteHasReported(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1, setSecrets := startWithSecretFile(w)
		w.StartEdge("shop")
		setSecrets(newSecret, oldSecret)
		awaitRotation(n1, 20*time.Second, "rotation_ready:cluster")
		w.CutOff("shop")
		setSecrets(newSecret)
		awaitRotation(n1, 20*time.Second, "rotation_unfinished:shop-1")
		agenttest.Stop(n1) // it forgets the edge's report
		w.Start(n1)
		awaitRotation(n1, 20*time.Second, "rotation_unfinished:shop-1")
		w.Heal()
		awaitRotation(n1, time.Minute, "rotation_finished:cluster")

		w.CutOff("shop")
		agenttest.Stop(n1)
		w.Start(n1)
		awaitRotation(n1, time.Second, "rotation_finished:cluster")
	})
}

func TestRotation_VoidsOnlyTheJoinTokensOfTheOldSecret(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1, setSecrets := startWithSecretFile(w)
		register := func(secret string) (id string) {
			cas, err := pki.ParseSecrets([]byte(secret))
			w.Must(err)
			text, err := cas.NewToken(command.RoleEdge, "shop", time.Now().Add(time.Hour))
			w.Must(err)
			token, err := pki.ParseToken(text)
			w.Must(err)
			_, err = n1.KV().RecordJoinToken(w.Ctx, token.Record())
			w.Must(err)
			return token.ID
		}
		setSecrets(newSecret, oldSecret)
		awaitRotation(n1, 20*time.Second, "rotation_ready:cluster")
		old := register(oldSecret)
		register(newSecret)
		awaitRotation(n1, time.Second, "join_token_outdated:"+old, "rotation_ready:cluster")

		setSecrets(newSecret)
		awaitRotation(n1, 20*time.Second, "rotation_finished:cluster")
		tokens, _, err := n1.KV().JoinTokens(w.Ctx)
		w.Must(err)
		if len(tokens) != 2 || slices.ContainsFunc(tokens, func(t command.JoinTokenRecord) bool { return t.Void != (t.ID == old) }) {
			w.Errorf("the old token is %s, and the list has %+v", old, tokens)
		}
	})
}

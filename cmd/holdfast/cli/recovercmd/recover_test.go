package recovercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// deployment is a running cluster from holdfast init, with the voters n1, n2 and so on. Its admin.env is loaded.
type deployment struct {
	*testing.T
	dir  string
	port int
	stop map[string]func()
}

func deploy(t *testing.T, voters ...string) *deployment {
	d := &deployment{t, filepath.Join(t.TempDir(), "c"), clitest.FreePorts(t, 8), map[string]func(){}}
	args := []string{"init", "--out", d.dir, "--backup", filepath.Join(t.TempDir(), "backup")}
	for _, name := range voters {
		args = append(args, "--voter", d.place(name))
	}
	clitest.Succeed(t, args...)
	d.loadEnv()
	d.start(voters...)
	d.await("backup status --strict")
	d.await("kv put a 1 --journaled backup")
	return d
}

func (d *deployment) place(name string) string {
	d.port += 2
	return fmt.Sprintf("%s=127.0.0.1:%d:%d", name, d.port-2, d.port-1)
}

func (d *deployment) path(name string) string { return filepath.Join(d.dir, name) }

func (d *deployment) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *deployment) read(name string) []byte {
	text, err := os.ReadFile(d.path(name))
	d.must(err)
	return text
}

func (d *deployment) loadEnv() {
	for line := range strings.Lines(string(d.read("admin.env"))) {
		if setting, ok := strings.CutPrefix(line, "export "); ok {
			name, value, _ := strings.Cut(setting, "=")
			d.Setenv(name, strings.Trim(value, "'\n"))
		}
	}
}

func (d *deployment) start(names ...string) {
	for _, name := range names {
		ctx, cancel := context.WithCancel(d.Context())
		cfg, _, err := agentcmd.ReadConfig(ctx, []string{"agent", "--config", d.path(name + "/holdfast.yaml")})
		d.must(err)
		var running sync.WaitGroup
		running.Go(func() {
			if err := agent.Run(ctx, cfg.Config, agent.Host{Log: io.Discard}); err != nil {
				d.Logf("%s: %v", name, err)
			}
		})
		d.stop[name] = func() { cancel(); running.Wait() }
		d.Cleanup(d.stop[name])
	}
}

func (d *deployment) await(line string) {
	d.Helper()
	var last clitest.Result
	defer func() {
		if last.Status != 0 {
			d.Logf("%+v", last)
		}
	}()
	clitest.Eventually(d.T, line, func() bool { last = clitest.Run(d.T, "", strings.Fields(line)...); return last.Status == 0 })
}

// recover runs holdfast recover, and checks its exit status.
func (d *deployment) recover(status int, flags string) (r result) {
	d.Helper()
	got := clitest.Run(d.T, "", strings.Fields("recover --json "+flags)...)
	d.Logf("recover %s\n%s", flags, got.Err)
	if got.Status != status {
		d.Fatalf("status %d, want %d", got.Status, status)
	}
	if got.Out != "" {
		d.must(json.Unmarshal([]byte(got.Out), &r))
	}
	return r
}

func TestRecover_PromotesALearnerThatHasOnlyAJoinToken(t *testing.T) {
	long.Skip(t)
	d := deploy(t, "n1")
	if r := d.recover(0, "--dry-run"); r.Promotion != nil || r.Rebuild == nil || len(r.Missing) != 1 {
		t.Errorf("without a learner: %+v", r)
	}
	secure, plain := fmt.Sprint("https://127.0.0.1:", d.port), fmt.Sprint("127.0.0.1:", d.port+2)
	clitest.Succeed(t, "init", "add", "--out", d.dir, "--learner", d.place("e1"), "--site", "east")
	d.loadEnv()
	t.Setenv("HOLDFAST_HTTP", plain)
	d.start("e1")
	d.await("kv get a --max-stale 1m --http-addr " + secure)
	if r := d.recover(0, "--dry-run"); r.Promotion == nil || len(r.Missing) > 0 {
		t.Errorf("with a learner: %+v", r)
	}
	d.recover(1, "--yes")

	stored, admin := d.path("e1/data/.tls/tls-secret"), os.Getenv("HOLDFAST_TOKEN")
	refuses := func(address, token string, secret []byte, status int) {
		t.Helper()
		c, err := (&cliutil.Conn{Addresses: []string{address}, Token: token, TLS: client.TLS{CAFile: d.path("ca.pem")}}).Open()
		d.must(err)
		defer c.Close()
		_, err = c.GiveSecret(t.Context(), secret)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != status {
			t.Errorf("got %#v, want status %d", err, status)
		}
	}
	refuses(secure, admin, d.read("tls-secret"), 409)
	d.stop["n1"]()
	refuses(secure, "", d.read("tls-secret"), 403)
	refuses("http://"+plain, admin, d.read("tls-secret"), 400)
	refuses(secure, admin, []byte(pki.NewSecret()), 400)
	d.must(os.WriteFile(d.path("wrong"), []byte(pki.NewSecret()), 0o600))
	d.recover(1, "--yes --tls-secret-file "+d.path("wrong"))
	d.recover(0, "--dry-run")
	d.recover(1, "")
	if _, err := os.Stat(stored); err == nil {
		t.Fatal("the learner has a secret before the confirmation")
	}

	d.recover(0, "--yes")
	d.recover(0, "--yes --site east")
	if info, err := os.Stat(stored); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the stored secret: %v, %v", info, err)
	}
	if _, lifetime := pki.StoredSecret(filepath.Dir(stored)); lifetime != 8760*time.Hour {
		t.Errorf("the seed issues certificates for %v", lifetime)
	}
	d.stop["e1"]()
	d.start("e1")
	d.await("kv put a 2")
	if r := d.recover(0, "--yes"); r.Done {
		t.Error("--yes has ended the pause of locks")
	}
	d.recover(0, "--yes --end-lock-pause")
	d.await("lock job -- true")
}

func TestRecover_RebuildsWithOnlyAVotersFiles(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	d := deploy(t, "n1", "n2", "n3")
	d.stop["n1"]()
	d.await("backup off --yes --allow weaken-backup")
	d.await("kv put later 1")
	d.await(fmt.Sprint("kv get later --http-addr 127.0.0.1:", d.port-2))
	d.unloadEnv()
	rebuild := "--yes --config " + d.path("n1/holdfast.yaml")
	allowed := rebuild + " --allow overwrite"
	d.must(os.Rename(d.path("n1/data"), d.path("old")))
	d.recover(1, allowed) // the others have a quorum
	d.must(os.WriteFile(d.path("n1/tls-secret"), []byte(pki.NewSecret()), 0o600))
	d.recover(1, allowed) // a wrong secret does not hide them
	d.must(os.WriteFile(d.path("n1/tls-secret"), d.read("tls-secret"), 0o600))

	d.stop["n2"]()
	d.recover(1, "--yes --allow overwrite --config "+d.path("n2/holdfast.yaml")) // it has data
	if r := d.recover(1, rebuild); !slices.Equal(r.Rebuild.LaterVoters, []string{"n3"}) {
		t.Errorf("%+v", r.Rebuild)
	}
	d.start("n1")
	clitest.Eventually(t, "n1 has an empty state", func() bool { id, _ := datadir.ReadIdentity(d.path("n1/data")); return id.LogStore != "" })
	d.recover(1, allowed) // it runs
	d.stop["n1"]()
	d.recover(0, allowed)
	if r := d.recover(0, allowed); !r.Done || r.Rebuild != nil {
		t.Errorf("a second run: %+v", r)
	}
	d.start("n1")
	d.loadEnv()
	d.await("kv get a --consistent")
	if r := d.recover(0, allowed); !r.Quorum || r.Epoch != 2 {
		t.Errorf("after the start: %+v", r)
	}
}

func (d *deployment) unloadEnv() {
	for _, name := range []string{"HTTP_ADDR", "TOKEN", "CA_FILE"} {
		d.Setenv("HOLDFAST_"+name, "")
	}
}

func TestRecover_TakesAccountOfAllSites(t *testing.T) {
	long.Skip(t)
	d := deploy(t, "n1")
	var address string
	for _, name := range []string{"west", "east"} {
		address = fmt.Sprint("https://127.0.0.1:", d.port)
		clitest.Succeed(t, "init", "add", "--out", d.dir, "--learner", d.place(name), "--site", name)
		d.start(name)
		d.await("kv get a --max-stale 1m --http-addr " + address)
	}
	d.await("kv put b 1 --journaled backup")
	d.loadEnv()
	d.stop["n1"]()
	d.recover(1, "--yes") // either site could get the secret
	d.stop["west"]()

	c, err := (&cliutil.Conn{Addresses: []string{address}, Token: os.Getenv("HOLDFAST_TOKEN"), TLS: client.TLS{CAFile: d.path("ca.pem")}}).Open()
	d.must(err)
	defer c.Close()
	_, err = c.GiveSecret(t.Context(), d.read("tls-secret"))
	d.must(err)
	restart := func() { d.stop["east"](); d.start("east"); d.await("recover --dry-run") }
	restart()
	d.must(os.Remove(d.path("east/data/.tls/tls-secret")))
	restart()
	if r := d.recover(0, "--yes --site east"); !r.Promotion.Seed.MayOnlyLearn {
		t.Error("the learner has kept a voter's rights without the secret")
	}
	if r := d.recover(0, "--yes --end-lock-pause"); r.Done || !slices.Equal(r.Unheard, []string{"west/west"}) {
		t.Errorf("done %v, unheard %v", r.Done, r.Unheard)
	}

	d.unloadEnv()
	d.must(os.RemoveAll(d.path("n1/data")))
	if r := d.recover(1, "--yes --allow overwrite --config "+d.path("n1/holdfast.yaml")); r.Action != "" {
		t.Errorf("the promoted site was missed: %+v", r)
	}
}

func TestRecover_RebuildsFromASnapshotFile(t *testing.T) {
	long.Skip(t)
	d := deploy(t, "n1")
	clitest.Succeed(t, "snapshot", "save", "--stale", d.path("rescue.snap"))
	d.stop["n1"]()
	d.unloadEnv()
	d.must(os.RemoveAll(d.path("n1/data")))
	rebuild := "--config " + d.path("n1/holdfast.yaml") + " --from " + d.path("rescue.snap")
	d.recover(0, rebuild+" --dry-run")
	if _, err := os.Stat(d.path("n1/data")); err == nil {
		t.Fatal("a dry run has written the directory")
	}
	if got := clitest.Succeed(t, strings.Fields("recover --yes "+rebuild)...); !strings.Contains(got.Err, command.LocksStayPaused) {
		t.Errorf("the pause of locks is not named: %s", got.Err)
	}
	d.start("n1")
	d.loadEnv()
	d.await("kv get a --consistent")
}

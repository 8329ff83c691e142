package remotecopy

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// realPeer starts a three-node cluster of the named product, such as etcd. It skips the test
// if the product is not installed.
func realPeer(t *testing.T, name string) harness.System {
	found, absent := harness.Products(nil)
	for _, p := range found {
		if p.Name == name {
			s := p.Start(t)
			s.Leader()
			return s
		}
	}
	t.Skip(absent)
	return nil
}

// mirrorOutAndBack mirrors keys to an external store and from there back to another prefix, changes
// the keys while both mirrors run, and checks that the two prefixes end up equal.
func mirrorOutAndBack(c *harness.Cluster, store string, flags uint64, meanwhile func()) {
	kv, ctx := harness.ClientOf(c.T, c.Nodes...), c.T.Context()
	write := func(round int) {
		for i, key := range []string{"", "a b?#", "50%", "é//x", "%2E%2E/up", "line%0A", fmt.Sprint("round", round)} {
			_, _, err := kv.Put(ctx, "out/"+key, []byte{byte(round), 0, 0xff}[:i%4], client.Flags(flags), client.Once())
			c.Must(err)
		}
		_, _, err := kv.Delete(ctx, fmt.Sprint("out/round", round-1), client.Once())
		c.Must(err)
	}
	write(0)
	c.ExpectStatus(0, "kv put out/large @"+c.FileWith("large", strings.Repeat("x", 500<<10)))
	c.ExpectStatus(0, "migrate to --once "+store+"/there out/", "before: 8 different", "after: 8 equal")
	c.ExpectStatus(0, "migrate to --id out --replace "+store+"/there out/", "following")
	c.ExpectStatus(0, "migrate from --id in --prefix in/ "+store+"/there", "following")
	write(1)
	meanwhile()
	write(2)
	c.ExpectStatus(0, "copy jobs switch out", "8 equal")
	c.ExpectStatus(0, "copy jobs switch in", "8 equal")
	c.ExpectStatus(0, "copy compare here/out here/in", "8 equal")
}

// A second Holdfast cluster stands in for Consul in this test. If that cluster rejects a key, the
// export of the key fails.
func TestImportExport_UsesConsulAPI(t *testing.T) {
	t.Parallel()
	c, other := harness.StartCluster(t, harness.Voters[:1]), harness.StartCluster(t, harness.Voters[:1])
	store := "consul://" + other.Nodes[0].HTTP
	other.ExpectStatus(0, "kv put app/a 1 --flags 7")
	other.ExpectStatus(0, "kv put app/gone 1")
	c.ExpectStatus(0, "migrate from --id in "+store, "before: 2 different", "following")
	other.ExpectStatus(0, "kv delete app/gone")
	c.ExpectStatus(0, "copy jobs switch in", "1 equal")
	c.ExpectStatus(0, "kv get app/a --json", `"Flags": 7`)
	c.ExpectStatus(0, "kv put app/a @"+c.FileWith("large", strings.Repeat("x", 500<<10)))
	c.ExpectStatus(0, "kv put app/b 1 --flags 8")
	c.ExpectStatus(0, "kv put app/line%0A 1")
	c.ExpectStatus(1, "migrate to --once --mode overwrite "+store, "rejected  app/line%0A", "after: 2 equal, 1 different")
	c.ExpectStatus(1, "copy send app/ --mode move --to consul://"+c.Nodes[0].HTTP, "the same cluster")
}

func TestMigrateConsul(t *testing.T) {
	if _, err := exec.LookPath("consul"); err != nil { // Debian has no package
		long.LeaveTo(t, "the soak workflow, which installs Consul")
	}
	consul := realPeer(t, "Consul")
	c := harness.StartCluster(t, harness.Voters[:1])
	mirrorOutAndBack(c, "consul://"+strings.Join(consul.Addresses(), ","), 1<<63, func() { consul.Disrupt(0, 0, "killed") })
	snapshot := c.FileWith("snapshot", "")
	if out, err := exec.Command("consul", "snapshot", "save", "-http-addr", consul.Addresses()[1], snapshot).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.ExpectStatus(0, "migrate from --from-prefix there/ --prefix out/ "+snapshot, "8 equal", "services are not copied")
}

func TestMigrateEtcd(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	etcd := realPeer(t, "etcd")
	c, store := harness.StartCluster(t, harness.Voters[:1]), "etcd://"+strings.Join(etcd.Addresses(), ",")
	mirrorOutAndBack(c, store, 0, func() { etcd.Disrupt(0, 0, "killed") })
	etcd.Restore(0, "killed")
	etcd.Leader()

	type object = map[string]any
	ask := func(path string, body object) (revision string) {
		var answer struct{ Header struct{ Revision string } }
		b, _ := json.Marshal(body)
		harness.DoJSON(t, harness.Request(t, http.MethodPost, "http://"+etcd.Addresses()[1]+"/v3/"+path, string(b)), &answer)
		return answer.Header.Revision
	}
	has := func(key, value string) {
		t.Helper()
		c.Wait(2*time.Minute, key+" is "+value, func() bool {
			_, body, err := harness.Get(t.Context(), c.Nodes[0], "/v1/kv/"+key+"?raw")
			return err == nil && string(body) == value
		})
	}
	ask("lease/grant", object{"ID": 7, "TTL": 3600})
	ask("kv/put", object{"key": []byte("/e/\xff"), "value": []byte("1"), "lease": 7})
	c.ExpectStatus(0, "migrate from --id e "+store+"//e", "/e/%FF  copied without its session, lease or TTL", "leases are not copied: 1 (0000000000000007)")

	t.Log("a key with a lease has no TTL, and is deleted when the lease ends")
	ask("lease/grant", object{"ID": 8, "TTL": 3600})
	ask("kv/put", object{"key": []byte("/e/leased"), "value": []byte("1"), "lease": 8})
	has("e/leased", "1")
	if rec, _, err := harness.ClientOf(t, c.Nodes...).Get(t.Context(), "e/leased"); err != nil || rec.TTL != 0 {
		t.Errorf("the key has the TTL %v, %v", rec.TTL, err)
	}
	ask("lease/revoke", object{"ID": 8})
	has("e/leased", "")

	t.Log("each change arrives, in order")
	for i := range 50 {
		ask("kv/put", object{"key": []byte("/e/k"), "value": fmt.Append(nil, i)})
	}
	has("e/k", "49")
	if changes, _, err := harness.ClientOf(t, c.Nodes...).History(t.Context(), "e/k", client.Span{}); len(changes) != 50 {
		t.Errorf("%d changes, %v", len(changes), err)
	}

	t.Log("a delete that etcd has compacted away, and users")
	c.ExpectStatus(0, "copy jobs pause e")
	c.Wait(time.Minute, "the job has stopped", func() bool { running, _ := c.Nodes[0].Metric("holdfast_jobs_running"); return running == "0" })
	ask("kv/compaction", object{"revision": ask("kv/deleterange", object{"key": []byte("/e/k")}), "physical": true})
	ask("auth/user/add", object{"name": "root", "password": "a:b"})
	ask("auth/role/add", object{"name": "root"})
	ask("auth/user/grant", object{"user": "root", "role": "root"})
	ask("auth/enable", object{})
	c.ExpectStatus(1, "copy compare here "+store+" --b-token root:wrong", "USER:PASSWORD")
	c.ExpectStatus(0, "copy jobs resume e --remote-token root:a:b")
	has("e/k", "")
	c.ExpectStatus(0, "copy jobs switch e --allow break-lock", "1 equal", "users are not copied: 1 (root)", `such as "e/%FF"`)
	has("e/%25FF", "1")
}

package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
)

// feedEvent is a server-sent event of a change feed, with its data unparsed.
type feedEvent struct{ id, name, data string }

// feedAt reads the change feed of a prefix at one node and passes each event to the function take,
// until that function returns false or the stream ends. The parameter after is the ID of the event
// to resume from; "0" starts at the beginning.
func feedAt(ctx context.Context, n *harness.Node, prefix, after string, take func(feedEvent) bool) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/v1/changes/"+prefix, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "text/event-stream")
	req.Header.Set("Last-Event-ID", after)
	res, err := harness.HTTPClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d", res.StatusCode)
	}
	lines := bufio.NewScanner(res.Body)
	lines.Buffer(nil, 1<<20)
	var e feedEvent
	for lines.Scan() {
		field, value, _ := strings.Cut(lines.Text(), ": ")
		switch field {
		case "id":
			e.id = value
		case "event":
			e.name = value
		case "data":
			e.data = value
		case "":
			if e.name != "" && !take(e) {
				return nil
			}
			e = feedEvent{}
		}
	}
	return errors.Join(lines.Err(), errors.New("the stream ended"))
}

// lastKey is written last under each watched prefix, to mark the end of the feed.
const lastKey = "zz/last"

// wholeFeed returns all events of a feed at one node, up to lastKey.
func wholeFeed(t *testing.T, n *harness.Node, prefix string) (all []feedEvent) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := feedAt(ctx, n, prefix, "0", func(e feedEvent) bool {
		all = append(all, e)
		return !strings.Contains(e.data, lastKey)
	}); err != nil {
		t.Fatalf("all of %q at %s: %v", prefix, n, err)
	}
	return all
}

// A subscriber to a prefix gets each change exactly once and in order, no matter which nodes it
// connects to, how often it reconnects, and which nodes fail meanwhile.
func TestFeed_DeliversEachChangeOnceUnderFaults(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	prefixes := []string{"", "feed/a", "feed/b/1", "feed/c/"}

	var over atomic.Bool
	var writers, followers sync.WaitGroup
	var acknowledged atomic.Int64
	for i := range 6 {
		random := rand.New(rand.NewPCG(uint64(i), 1))
		writers.Go(func() {
			for seq := 0; !over.Load(); seq++ {
				n := c.Voters()[random.IntN(len(harness.Voters))]
				dir := fmt.Sprintf("feed/%c/", 'a'+rune(random.IntN(3)))
				key := fmt.Sprintf("%s%d", dir, random.IntN(30))
				var w harness.WriteResult
				switch random.IntN(20) {
				case 0:
					w = harness.Remove(n, dir, "recurse")
				case 1, 2:
					w = harness.Remove(n, key, "")
				default:
					w = harness.Put(n, key, fmt.Sprintf("%d.%d", i, seq), "")
				}
				if w.Outcome == history.Decided {
					acknowledged.Add(1)
				}
			}
		})
	}
	more := func(writes int64) {
		t.Helper()
		target := acknowledged.Load() + writes
		c.Wait(60*time.Second, "writes are acknowledged", func() bool { return acknowledged.Load() >= target })
	}

	// Some subscribers switch to a random node after a few events, or when their node dies.
	got := make([][]feedEvent, 3*len(prefixes))
	var connections atomic.Int64
	for i := range got {
		random := rand.New(rand.NewPCG(uint64(i), 2))
		prefix := prefixes[i%len(prefixes)]
		followers.Go(func() {
			after, last := "0", false
			for !last && ctx.Err() == nil {
				connections.Add(1)
				some := 1 + random.IntN(500)
				_ = feedAt(ctx, c.Nodes[random.IntN(len(c.Nodes))], prefix, after, func(e feedEvent) bool {
					got[i] = append(got[i], e)
					after, last, some = e.id, strings.Contains(e.data, lastKey), some-1
					return !last && some > 0
				})
			}
		})
	}
	// Other subscribers leave reconnecting to the Go client, and start with the current state.
	kept := make([]map[string]string, len(prefixes))
	for i, prefix := range prefixes {
		var addresses []string
		for j := range c.Nodes {
			addresses = append(addresses, c.Nodes[(i+j)%len(c.Nodes)].HTTP)
		}
		cl, err := client.New(client.Config{Addresses: addresses})
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		kept[i] = map[string]string{}
		followers.Go(func() {
			enough, synced, at := errors.New("enough"), false, uint64(0)
			err := cl.Watch(ctx, prefix, client.Start{Init: true}, func(e client.Event) error {
				switch {
				case e.Op == client.OpSync:
					synced = true
				case synced && e.Index < at:
					return fmt.Errorf("index %d after %d", e.Index, at)
				case e.Op == client.OpDelete:
					delete(kept[i], e.Record.Key)
				default:
					kept[i][e.Record.Key] = string(e.Record.Value)
				}
				at = e.Index
				if strings.HasSuffix(e.Record.Key, lastKey) {
					return enough
				}
				return nil
			})
			if !errors.Is(err, enough) {
				t.Errorf("the watch of %q ended with %v", prefix, err)
			}
		})
	}

	more(300)
	for range 2 {
		leader := c.WaitLeader()
		c.Kill(leader)
		more(200)
		c.Start(leader)
		c.WaitReady(leader)
	}
	c.CutOff("east")
	more(200)
	c.Heal()
	c.Kill(c.Node("w1"))
	more(100)
	c.Start(c.Node("w1"))
	c.WaitReady(c.Node("w1"))
	c.Stop(c.WaitLeader())
	more(100)
	over.Store(true)
	writers.Wait()
	for _, n := range c.Nodes {
		if !n.Running() {
			c.Start(n)
			c.WaitReady(n)
		}
	}
	n := c.WaitLeader()
	// The empty prefix comes last.
	for _, prefix := range append(prefixes[1:], "") {
		if w := harness.Put(n, prefix+lastKey, "x", ""); !w.OK {
			t.Fatalf("%+v", w)
		}
	}
	done := make(chan struct{})
	go func() { followers.Wait(); close(done) }()
	select {
	case <-done:
	case <-ctx.Done():
		t.Fatal("the followers do not come to the end")
	}

	for i, prefix := range prefixes {
		// The feed of all keys sees the last keys of the other prefixes first.
		all := wholeFeed(t, c.Nodes[0], prefix)
		for _, n := range c.Nodes[1:] {
			if there := wholeFeed(t, n, prefix); !slices.Equal(there, all) {
				t.Errorf("%q: %s tells it differently than %s", prefix, n, c.Nodes[0])
			}
		}
		for j := i; j < len(got); j += len(prefixes) {
			if !slices.Equal(got[j], all) {
				t.Errorf("%q: a follower got %d events, there are %d", prefix, len(got[j]), len(all))
			}
		}
		want := map[string]string{}
		for _, e := range all {
			var ch struct {
				Op string
				KV workload.Entry
			}
			if err := json.Unmarshal([]byte(e.data), &ch); err != nil {
				t.Fatal(err)
			}
			if ch.Op == "delete" {
				delete(want, ch.KV.Key)
			} else {
				want[ch.KV.Key] = string(ch.KV.Value)
			}
		}
		if !maps.Equal(kept[i], want) {
			t.Errorf("%q: a watch has %d keys, there are %d", prefix, len(kept[i]), len(want))
		}
		t.Logf("%q: %d events", prefix, len(all))
	}
	t.Logf("%d connections, %d writes acknowledged", connections.Load(), acknowledged.Load())
}

// A subscriber that resumes from a position that history no longer holds gets an error on every
// node, instead of an incomplete feed.
func TestFeed_ReportsCompactedPosition(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites, func(c *harness.Cluster) { c.Extra = append(c.Extra, harness.DropHistory...) })
	leader := c.WaitLeader()
	first := harness.Put(leader, "old", "x", "")
	if !first.OK {
		t.Fatalf("%+v", first)
	}
	var many bytes.Buffer
	for i := range 3000 { // more than history retains
		fmt.Fprintf(&many, "{\"key\":\"key/%d\",\"value\":\"\"}\n", i)
	}
	if status, body, _, err := harness.Call(t.Context(), leader, http.MethodPut, "/v1/bulk/", many.Bytes()); err != nil || status != http.StatusOK {
		t.Fatalf("%d %s %v", status, body, err)
	}
	place := fmt.Sprintf("%d.0", first.Revision)
	for _, n := range c.Nodes {
		cl, err := client.New(client.Config{Addresses: []string{n.HTTP}})
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		c.Wait(60*time.Second, "history is dropped on "+n.Name, func() bool {
			harness.Put(leader, "key", time.Now().String(), "")
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			err := cl.Watch(ctx, "old", client.Start{After: place}, func(e client.Event) error {
				return fmt.Errorf("%s gave %+v", n, e)
			})
			if !errors.Is(err, command.ErrCompacted) && !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			named, ok := errors.AsType[*client.Error](err)
			return ok && named.Oldest > first.Revision
		})
	}
}

package transport

import (
	"bytes"
	"encoding/hex"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

// brokenLink connects n1 to e1 at another site through a relay that breaks the connection whenever it
// has carried another 100 KiB. The channel delivers the data of the entries that reach e1.
func brokenLink(t *testing.T) (n1 *Transport, got chan []byte) {
	b, got := newAddrBook(), make(chan []byte, 1)
	n1 = start(t, b, testConfig(t, b, at("home", "n1")), nil)
	e1 := start(t, b, testConfig(t, b, at("east", "e1")), nil)
	consume(e1, func(rpc raft.RPC) {
		got <- rpc.Command.(*raft.AppendEntriesRequest).Entries[0].Data
		acknowledge(rpc)
	})
	var carried atomic.Int64
	b.set("e1", newRelay(t, e1.Addr(), func(toServer bool, b []byte) int {
		if toServer && carried.Add(int64(len(b))) > 100<<10 {
			carried.Store(0)
			return len(b) - 1
		}
		return len(b)
	}).addr())
	return n1, got
}

func TestAppendEntries_ContinuesAnInterruptedRequest(t *testing.T) {
	random := randomBytes(500 << 10)
	changed := slices.Clone(random)
	changed[1000]++
	for name, values := range map[string]struct{ first, then []byte }{
		"the same entry":     {random, random},
		"a compressed entry": {[]byte(hex.EncodeToString(random)), []byte(hex.EncodeToString(random))},
		"a different entry":  {random, changed},
		"a shorter entry":    {random, random[:20<<10]},
	} {
		t.Run(name, func(t *testing.T) {
			n1, got := brokenLink(t)
			send := func(req *raft.AppendEntriesRequest) error {
				return n1.AppendEntries("e1", "e1", req, new(raft.AppendEntriesResponse))
			}
			if send(replication("n1", 1, 1, values.first)) == nil {
				t.Fatal("the link did not break")
			}
			req := replication("n1", 1, 1, values.then)
			for attempts := 1; send(req) != nil; attempts++ {
				if attempts == 50 {
					t.Fatal("the entry does not arrive")
				}
			}
			if !bytes.Equal(soon(t, "entry", got), req.Entries[0].Data) {
				t.Error("the entry arrived as something else")
			}
		})
	}
}

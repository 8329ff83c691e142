package transport

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// The link was fast when its rate was measured, and the backlog now takes longer to send than the
// peer stays up.
func TestAppendEntries_CatchesUpAPeerThatKeepsRestarting(t *testing.T) {
	const uptime, entrySize = 20 * time.Second, 10_000
	for _, perSecond := range []int{125_000, 8_000} {
		t.Run(fmt.Sprint(perSecond), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				network := simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: time.Millisecond} })
				book := newAddrBook()
				boot := func(host *simnet.Host, name string) *Transport {
					cfg, process := testConfig(t, book, at(host.Site, name)), host.Begin()
					cfg.Listen, cfg.Listener, cfg.Dial = name+":1", process.Listen, process.Dial
					cfg.Timeout = time.Minute // simnet does not report the TCP progress that extends a timeout
					tr := start(t, book, cfg, nil)
					consume(tr, acknowledge)
					return tr
				}
				shop := network.AddHost("e1", "east")
				n1, e1 := boot(network.AddHost("n1", "home"), "n1"), boot(shop, "e1")
				n1.SetLeading(true)
				replicate := func(bytes int) error {
					for left := slices.Collect(slices.Chunk(incompressible(bytes), entrySize)); len(left) > 0; {
						req := replication("n1", 1, 1, left...)
						if err := n1.AppendEntries("e1", "e1", req, new(raft.AppendEntriesResponse)); err != nil {
							return err
						}
						left = left[len(req.Entries):]
					}
					return nil
				}
				if err := replicate(1 << 20); err != nil {
					t.Fatal(err)
				}

				network.SetGrey(map[simnet.Direction]simnet.Grey{{From: "n1", To: "e1"}: {Rate: perSecond}})
				sent := later(func() error { return replicate(28 * perSecond) })
				for restarts := 0; len(sent) == 0; restarts++ {
					if restarts == 4 {
						t.Fatal("the peer does not catch up")
					}
					time.Sleep(uptime)
					shop.Kill()
					e1.Close()
					e1 = boot(shop, "e1")
				}
				if err := <-sent; err != nil {
					t.Fatal(err)
				}

				network.SetGrey(nil)
				if err := replicate(2 * maxAppendBytes); err != nil {
					t.Fatal(err)
				}
				if limit := n1.peer("e1").appendLimit(); limit < firstWANAppendBytes {
					t.Errorf("requests are still limited to %d bytes after the link has recovered", limit)
				}
			})
		})
	}
}

func TestAppendLimit_RestartsAfterIdleness(t *testing.T) {
	var p peer
	p.otherSite.Store(true)
	p.rate.record(100<<20, time.Second)
	if limit := p.appendLimit(); limit != maxAppendBytes {
		t.Errorf("the limit on a fast link is %d", limit)
	}
	p.rate.sampled = p.rate.sampled.Add(-2 * speedLifetime)
	for _, bytes := range []int{100, 50_000} {
		p.rate.record(bytes, time.Second)
		if limit := p.appendLimit(); limit > firstWANAppendBytes {
			t.Errorf("after a pause and a request of %d bytes, the limit is %d", bytes, limit)
		}
	}
}

package fault

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// Link describes how the link between one site and the others is degraded. The zero value is a
// healthy link.
type Link struct {
	Delay  time.Duration // added to each packet, one way
	Jitter time.Duration // maximum random extra delay per packet; does not reorder
	// The next five fields are rates per 1,000 packets.
	Loss      int // packets that are dropped
	Duplicate int // packets that arrive twice
	Reorder   int // packets that are overtaken by later ones
	Corrupt   int // packets with flipped bits that TCP's checksum detects
	Spoil     int // packets with flipped payload bits and a valid TCP checksum
	Rate      int // bytes per second in each direction; 0 means no limit
}

func (l Link) String() string {
	var parts []string
	add := func(name string, set bool, v any) {
		if set {
			parts = append(parts, fmt.Sprintf("%s %v", name, v))
		}
	}
	add("delay", l.Delay > 0, l.Delay)
	add("jitter", l.Jitter > 0, l.Jitter)
	add("loss ‰", l.Loss > 0, l.Loss)
	add("duplicate ‰", l.Duplicate > 0, l.Duplicate)
	add("reorder ‰", l.Reorder > 0, l.Reorder)
	add("corrupt ‰", l.Corrupt > 0, l.Corrupt)
	add("spoil ‰", l.Spoil > 0, l.Spoil)
	add("bytes/s", l.Rate > 0, l.Rate)
	return strings.Join(parts, ", ")
}

// Links is implemented by targets in which the links between sites can be degraded.
type Links interface {
	// SetLink degrades the link of a remote site in both directions, for packets sent from now on.
	// The zero value heals the link.
	SetLink(ctx context.Context, site string, l Link) error
}

var siteLinks = can("lines between sites", func(ctx context.Context, t interface {
	Target
	Links
}) error {
	for _, site := range Remote(t.Members()) {
		if err := t.SetLink(ctx, site, Link{}); err != nil {
			return err
		}
	}
	return nil
})

// degradedLink returns a fault that degrades the link of one random remote site, or of all remote
// sites. draw chooses the parameters for each site.
func degradedLink(name, what string, draw func(s *Scene) Link) Fault {
	return Fault{
		Name: name, What: what, Group: "line", Needs: []*Ability{siteLinks}, Wants: manySites, ReturnsAtOnce: true,
		MinDuration: time.Second, MaxDuration: 7 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			sites := Remote(s.Target.Members())
			if i := s.Rand.IntN(len(sites) + 1); i < len(sites) {
				sites = sites[i : i+1]
			}
			for _, site := range sites {
				if err := s.setLink(ctx, site, draw(s)); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func (s *Scene) setLink(ctx context.Context, site string, l Link) error {
	s.Logf("line of %s: %s", site, l)
	t := s.Target.(Links)
	s.Undo(func(ctx context.Context) error { return t.SetLink(ctx, site, Link{}) })
	return t.SetLink(ctx, site, l)
}

var linkFaults = []Fault{
	degradedLink("delay", "a site's link has high latency", func(s *Scene) Link {
		return Link{Delay: s.between(20*time.Millisecond, 400*time.Millisecond)}
	}),
	degradedLink("jitter", "a site's link has varying latency", func(s *Scene) Link {
		return Link{Delay: s.between(5*time.Millisecond, 50*time.Millisecond), Jitter: s.between(50*time.Millisecond, 500*time.Millisecond)}
	}),
	degradedLink("loss", "packets are lost", func(s *Scene) Link { return Link{Loss: 10 + s.Rand.IntN(300)} }),
	degradedLink("duplication", "packets arrive twice", func(s *Scene) Link { return Link{Duplicate: 100 + s.Rand.IntN(900)} }),
	degradedLink("reordering", "packets are reordered", func(s *Scene) Link {
		return Link{Delay: 5 * time.Millisecond, Reorder: 50 + s.Rand.IntN(450)}
	}),
	degradedLink("corruption", "packets are corrupted, and TCP's checksum detects it", func(s *Scene) Link { return Link{Corrupt: 10 + s.Rand.IntN(200)} }),
	degradedLink("spoiled-bytes", "packets are corrupted but have a valid TCP checksum", func(s *Scene) Link { return Link{Spoil: 10 + s.Rand.IntN(200)} }),
	degradedLink("rate", "a site's link is limited to tens of kilobytes per second", func(s *Scene) Link { return Link{Rate: 8<<10 + s.Rand.IntN(64<<10)} }),
	degradedLink("bad-line", "a mild mix of delay, loss, duplication, reordering, corruption and a rate limit", func(s *Scene) Link {
		return Link{
			Delay: s.between(0, 100*time.Millisecond), Jitter: s.between(0, 50*time.Millisecond),
			Loss: s.Rand.IntN(50), Duplicate: s.Rand.IntN(50), Reorder: s.Rand.IntN(50), Corrupt: s.Rand.IntN(20),
			Rate: 64<<10 + s.Rand.IntN(1<<20),
		}
	}),
}

package fault

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// GreyGroup is the group of faults that impair a link without cutting it.
const GreyGroup = "grey"

// Grey is a partial failure of one direction between two members. Exactly one field is set.
type Grey struct {
	// MaxPacket is the largest TCP payload that gets through, in bytes.
	MaxPacket int
	// NewConnsBlocked drops the connection requests of From. Established connections work.
	NewConnsBlocked bool
	// OldConnsDead drops the packets that a Pair's From member sends on connections established
	// before the fault.
	OldConnsDead bool
	// PortBlocked drops all traffic on the connections that a Pair's From member opens to the
	// peer port of its To member.
	PortBlocked bool
	// Kind drops all traffic on the connections of this kind that a Pair's From member opens to its
	// To member.
	Kind ConnKind
	// Rate limits the direction to this many bytes per second, for all connections together.
	Rate int
	// Loss is the percentage of packets that are dropped.
	Loss int
}

// ConnKind is the purpose of a connection between nodes, numbered as package transport does.
type ConnKind byte

// ConnKinds are all kinds of connection.
var ConnKinds = []ConnKind{1, 2, 3, 4}

func (k ConnKind) String() string { return [...]string{"none", "raft", "call", "copy", "watch"}[k] }

// Preface returns the bytes with which both sides start an unencrypted connection of this kind.
func (k ConnKind) Preface() string { return "HFDT\x01" + string([]byte{byte(k)}) }

// GreyLinks is implemented by targets whose links can fail partially.
type GreyLinks interface {
	// HasGreyLinks reports whether this instance of the target supports SetGrey.
	HasGreyLinks() bool
	// SetGrey applies g to each pair, replacing the previous grey fault. An empty list heals all
	// links.
	SetGrey(ctx context.Context, pairs []Pair, g Grey) error
	// Encrypted reports whether the members use TLS, which hides the kind of a connection.
	Encrypted() bool
}

var greyLinks = &Ability{
	Name: "grey links",
	Has:  func(t Target) bool { g, ok := t.(GreyLinks); return ok && g.HasGreyLinks() },
	Heal: func(ctx context.Context, t Target) error { return t.(GreyLinks).SetGrey(ctx, nil, Grey{}) },
}

var plaintext = &Ability{Name: "cluster without TLS", Has: func(t Target) bool {
	g, ok := t.(GreyLinks)
	return ok && !g.Encrypted()
}}

// NeedsPlaintext reports whether a fault can act only on a cluster without TLS.
func NeedsPlaintext(f Fault) bool { return slices.Contains(f.Needs, plaintext) }

// greyTime is how long a grey fault lasts. It is long enough to check that writes resume within 5 s
// and then continue, and that each voter's readiness comes to reflect whether it can serve
// requests.
const greyTime = 12 * time.Second

// greyRole selects the member that a grey fault hits, and the peers whose links to it are affected.
type greyRole struct {
	name, what string
	wants      func([]Member) bool
	choose     func(s *Scene, leader string) (member string, peers []string)
}

var greyRoles = []greyRole{
	{"leader", "the leader and all other members", manyVoters(3), func(s *Scene, leader string) (string, []string) {
		return leader, namesOf(s.Target.Members())
	}},
	{"follower", "one follower and all other members", manyVoters(3), func(s *Scene, leader string) (string, []string) {
		return follower(s.Target.Members(), leader, s.Rand), namesOf(s.Target.Members())
	}},
	{"learner", "one learner and all other members", have(learner), func(s *Scene, _ string) (string, []string) {
		return s.anyLearner().Name, namesOf(s.Target.Members())
	}},
	{"link", "the leader and one follower", manyVoters(3), func(s *Scene, leader string) (string, []string) {
		return leader, []string{follower(s.Target.Members(), leader, s.Rand)}
	}},
}

func (s *Scene) anyLearner() Member {
	learners := slices.DeleteFunc(slices.Clone(s.Target.Members()), func(m Member) bool { return !learner(m) })
	return learners[s.Rand.IntN(len(learners))]
}

// greyFailure is one way in which a link fails.
type greyFailure struct {
	name, what string
	plaintext  bool
	draw       func(*rand.Rand) Grey
}

func always(g Grey) func(*rand.Rand) Grey { return func(*rand.Rand) Grey { return g } }

func greyFailures() []greyFailure {
	failures := []greyFailure{
		{name: "mtu", what: "packets above a size are lost", draw: func(r *rand.Rand) Grey { return Grey{MaxPacket: 900 + r.IntN(500)} }},
		{name: "new", what: "new connections are blocked; established ones work", draw: always(Grey{NewConnsBlocked: true})},
		{name: "established", what: "established connections are silently dead; new ones work", draw: always(Grey{OldConnsDead: true})},
		{name: "port", what: "connections to the peer port are blocked; those dialled the other way work", draw: always(Grey{PortBlocked: true})},
		{name: "trickle", what: "the link carries 300 to 3,000 bytes per second", draw: func(r *rand.Rand) Grey { return Grey{Rate: 300 + r.IntN(2700)} }},
		{name: "loss", what: "10 to 60 % of the packets are lost", draw: func(r *rand.Rand) Grey { return Grey{Loss: 10 + r.IntN(51)} }},
	}
	for _, k := range ConnKinds {
		failures = append(failures, greyFailure{k.String(), k.String() + " connections are blocked", true, always(Grey{Kind: k})})
	}
	return failures
}

// greyFaults has one fault for every combination of affected member (greyRole), direction and kind
// of failure. They are followed by the faults that give a learner a long round-trip time.
var greyFaults = func() (faults []Fault) {
	for _, role := range greyRoles {
		for _, direction := range []string{"out", "in"} {
			for _, failure := range greyFailures() {
				faults = append(faults, greyCell(role, direction, failure))
			}
		}
	}
	return append(faults, farLearners...)
}()

func greyCell(role greyRole, direction string, failure greyFailure) Fault {
	f := Fault{
		Name:  fmt.Sprintf("grey-%s-%s-%s", role.name, direction, failure.name),
		What:  fmt.Sprintf("%sbound between %s, %s", direction, role.what, failure.what),
		Group: GreyGroup, Needs: []*Ability{greyLinks}, Wants: role.wants, MinDuration: greyTime, MaxDuration: greyTime,
	}
	// Over a link with random loss, TCP's backoff can delay a request without limit: five losses in a row take 6.2 s.
	// Progress is therefore checked only if the other voters do not depend on such a link, and only for their writes.
	random := failure.name == "loss"
	f.Static = !random || role.name == "follower" || role.name == "learner"
	if failure.plaintext {
		f.Needs = append(f.Needs, plaintext)
	}
	f.Act = func(ctx context.Context, s *Scene) error {
		member, peers := role.choose(s, leading(s.Target.Members(), s.leader(ctx), s.Rand))
		var pairs []Pair
		for _, peer := range peers {
			switch {
			case peer == member:
			case direction == "out":
				pairs = append(pairs, Pair{member, peer})
			default:
				pairs = append(pairs, Pair{peer, member})
			}
		}
		g := failure.draw(s.Rand)
		s.Logf("%s on %s%s", failure.name, describe(pairs), g.amount())
		s.impact = &Impact{Grey: !random, Member: member}
		if !g.OldConnsDead { // with OldConnsDead, every link works again once it is redialed
			s.impact.Impaired = pairs
		}
		t := s.Target.(GreyLinks)
		s.Undo(func(ctx context.Context) error { return t.SetGrey(ctx, nil, Grey{}) })
		return t.SetGrey(ctx, pairs, g)
	}
	return f
}

// amount describes the packet size limit, rate limit or loss of g for a log message. It returns "" if g
// has none.
func (g Grey) amount() string {
	switch {
	case g.MaxPacket > 0:
		return fmt.Sprintf(" (%d bytes)", g.MaxPacket)
	case g.Rate > 0:
		return fmt.Sprintf(" (%d bytes/s)", g.Rate)
	case g.Loss > 0:
		return fmt.Sprintf(" (%d %%)", g.Loss)
	}
	return ""
}

var farLearners = []Fault{
	farLearner(time.Second, false), farLearner(time.Second, true), farLearner(3*time.Second, false), farLearner(3*time.Second, true),
}

// farLearner returns a fault that increases the round-trip time to a learner's site by the given
// duration. If restart is set, the fault then kills and restarts that learner.
func farLearner(roundTrip time.Duration, restart bool) Fault {
	lasts := greyTime + 24*roundTrip
	f := Fault{
		Name: fmt.Sprint("grey-far-", roundTrip), What: fmt.Sprint("the round trip to a learner grows by ", roundTrip),
		Group: GreyGroup, Needs: []*Ability{siteLinks}, Wants: have(learner), MinDuration: lasts, MaxDuration: lasts, Static: true, NeedsLog: true,
	}
	if restart {
		f.Name, f.What = f.Name+"-restart", f.What+", and the learner restarts"
	}
	f.Act = func(ctx context.Context, s *Scene) error {
		m := s.anyLearner()
		s.impact = &Impact{Grey: true, Member: m.Name, RoundTrip: roundTrip}
		if err := s.setLink(ctx, m.Site, Link{Delay: roundTrip / 2}); err != nil || !restart {
			return err
		}
		if err := s.Kill(ctx, m.Name); err != nil {
			return err
		}
		return s.Target.Start(ctx, m.Name)
	}
	return f
}

// greyShare is how many grey faults ThinGrey keeps.
const greyShare = 6

// ThinGrey returns the given faults without most of the grey faults. It keeps a few at random,
// because grey faults are so numerous that they would crowd out the others. A list that has only
// grey faults is returned unchanged.
func ThinGrey(faults []Fault, rng *rand.Rand) []Fault {
	others := slices.DeleteFunc(slices.Clone(faults), IsGrey)
	if len(others) == 0 || len(faults)-len(others) <= greyShare {
		return faults
	}
	grey := slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool { return !IsGrey(f) })
	rng.Shuffle(len(grey), func(i, j int) { grey[i], grey[j] = grey[j], grey[i] })
	return append(others, grey[:greyShare]...)
}

// IsGrey reports whether a fault belongs to GreyGroup.
func IsGrey(f Fault) bool { return f.Group == GreyGroup }

package fault

import (
	"math/rand/v2"
	"slices"
)

// Shape computes the directions that a partition blocks. If leader is "", a shape that needs a
// leader uses a random voter. A Shape takes all its random choices from rng and has no other side
// effects.
type Shape func(members []Member, leader string, rng *rand.Rand) []Pair

// IsolateOne cuts one random member off from all others.
func IsolateOne(members []Member, _ string, rng *rand.Rand) []Pair {
	return apart(members, only(members[rng.IntN(len(members))].Name))
}

// IsolateLeader cuts the leader off from all others.
func IsolateLeader(members []Member, leader string, rng *rand.Rand) []Pair {
	return apart(members, only(leading(members, leader, rng)))
}

// Halves splits the voters into two sides whose sizes differ by at most one. Each other member
// joins a random side.
func Halves(members []Member, _ string, rng *rand.Rand) []Pair {
	names := shuffled(voters(members), rng)
	return apart(members, sides(members, names[:len(names)/2], rng))
}

// Minority cuts fewer than half of the voters off from the majority. Each other member joins a
// random side.
func Minority(members []Member, _ string, rng *rand.Rand) []Pair {
	names := shuffled(voters(members), rng)
	return apart(members, sides(members, names[:minority(len(names), rng)], rng))
}

// LeaderInMinority is Minority with the leader on the smaller side.
func LeaderInMinority(members []Member, leader string, rng *rand.Rand) []Pair {
	names := shuffled(voters(members), rng)
	at := slices.Index(names, leading(members, leader, rng))
	names[0], names[at] = names[at], names[0]
	return apart(members, sides(members, names[:minority(len(names), rng)], rng))
}

// Bridge splits the members into two sides that cannot reach each other, except for one voter that
// can reach both.
func Bridge(members []Member, _ string, rng *rand.Rand) []Pair {
	names := shuffled(voters(members), rng)
	bridge, rest := names[0], names[1:]
	side := sides(members, rest[:len(rest)/2], rng)
	return slices.DeleteFunc(apart(members, side), func(p Pair) bool { return p.From == bridge || p.To == bridge })
}

// MajoritiesRing lets each voter receive from a bare majority of the voters, and gives every voter
// a different majority. The links of other members are not affected. With three voters, no pair of
// voters has a link that works in both directions.
func MajoritiesRing(members []Member, _ string, rng *rand.Rand) []Pair {
	ring := shuffled(voters(members), rng)
	n := len(ring)
	others := n / 2 // other voters needed to form a majority
	before := others / 2
	var pairs []Pair
	for i, to := range ring {
		// Block the voters on the ring that are outside this voter's majority.
		for k := others - before + 1; k < n-before; k++ {
			pairs = append(pairs, Pair{ring[(i+k)%n], to})
		}
	}
	return pairs
}

// LeaderDeaf drops all traffic to the leader. Traffic from the leader still arrives.
func LeaderDeaf(members []Member, leader string, rng *rand.Rand) []Pair {
	name := leading(members, leader, rng)
	return directions(members, func(from, to Member) bool { return to.Name == name })
}

// LeaderMute drops all traffic from the leader. Traffic to the leader still arrives.
func LeaderMute(members []Member, leader string, rng *rand.Rand) []Pair {
	name := leading(members, leader, rng)
	return directions(members, func(from, to Member) bool { return from.Name == name })
}

// FollowerDeaf drops all traffic to one follower.
func FollowerDeaf(members []Member, leader string, rng *rand.Rand) []Pair {
	name := follower(members, leader, rng)
	return directions(members, func(from, to Member) bool { return to.Name == name })
}

// FollowerMute drops all traffic from one follower.
func FollowerMute(members []Member, leader string, rng *rand.Rand) []Pair {
	name := follower(members, leader, rng)
	return directions(members, func(from, to Member) bool { return from.Name == name })
}

// LeaderFromFollower cuts only the link between the leader and one follower.
func LeaderFromFollower(members []Member, leader string, rng *rand.Rand) []Pair {
	name := leading(members, leader, rng)
	other := follower(members, name, rng)
	return directions(members, func(from, to Member) bool {
		return (from.Name == name && to.Name == other) || (from.Name == other && to.Name == name)
	})
}

// LeaderWithLearner cuts the leader and one non-voter off from all other members.
func LeaderWithLearner(members []Member, leader string, rng *rand.Rand) []Pair {
	side := []string{leading(members, leader, rng)}
	if names := namesOf(slices.DeleteFunc(slices.Clone(members), voter)); len(names) > 0 {
		side = append(side, names[rng.IntN(len(names))])
	}
	return apart(members, only(side...))
}

// LeaderFromVoters cuts the links between the leader and the other voters. Non-voters can still
// reach everyone.
func LeaderFromVoters(members []Member, leader string, rng *rand.Rand) []Pair {
	name := leading(members, leader, rng)
	return directions(members, func(from, to Member) bool {
		return from.Voter && to.Voter && (from.Name == name || to.Name == name)
	})
}

// CutSite cuts one site off from all others.
func CutSite(members []Member, _ string, rng *rand.Rand) []Pair {
	all := Sites(members)
	site := all[rng.IntN(len(all))]
	return directions(members, func(from, to Member) bool { return (from.Site == site) != (to.Site == site) })
}

// CutHome cuts the home site off from all other sites, which can still reach each other.
func CutHome(members []Member, _ string, _ *rand.Rand) []Pair {
	home := Home(members)
	return directions(members, func(from, to Member) bool { return (from.Site == home) != (to.Site == home) })
}

// SiteDeaf drops all traffic into one remote site. Traffic out of the site still arrives.
func SiteDeaf(members []Member, _ string, rng *rand.Rand) []Pair {
	far := Remote(members)
	site := far[rng.IntN(len(far))]
	return directions(members, func(from, to Member) bool { return from.Site != site && to.Site == site })
}

// SiteMute drops all traffic out of one remote site. Traffic into the site still arrives.
func SiteMute(members []Member, _ string, rng *rand.Rand) []Pair {
	far := Remote(members)
	site := far[rng.IntN(len(far))]
	return directions(members, func(from, to Member) bool { return from.Site == site && to.Site != site })
}

// Everyone cuts every member off from every other member.
func Everyone(members []Member, _ string, _ *rand.Rand) []Pair {
	return directions(members, func(from, to Member) bool { return true })
}

// Sites returns the distinct sites of the members, in order of first appearance.
func Sites(members []Member) []string {
	var sites []string
	for _, m := range members {
		if !slices.Contains(sites, m.Site) {
			sites = append(sites, m.Site)
		}
	}
	return sites
}

// Home returns the site of the voters.
func Home(members []Member) string { return members[slices.IndexFunc(members, voter)].Site }

// Remote returns all sites except the home site.
func Remote(members []Member) []string {
	home := Home(members)
	return slices.DeleteFunc(Sites(members), func(site string) bool { return site == home })
}

// directions returns the directions between distinct members for which lost returns true.
func directions(members []Member, lost func(from, to Member) bool) []Pair {
	var pairs []Pair
	for _, from := range members {
		for _, to := range members {
			if from.Name != to.Name && lost(from, to) {
				pairs = append(pairs, Pair{from.Name, to.Name})
			}
		}
	}
	return pairs
}

// apart returns both directions of every link between a member in side and a member outside it.
func apart(members []Member, side map[string]bool) []Pair {
	return directions(members, func(from, to Member) bool { return side[from.Name] != side[to.Name] })
}

func only(names ...string) map[string]bool {
	side := map[string]bool{}
	for _, n := range names {
		side[n] = true
	}
	return side
}

// sides returns a side of a partition that holds the named voters and a random subset of the
// non-voters.
func sides(members []Member, names []string, rng *rand.Rand) map[string]bool {
	side := only(names...)
	for _, m := range members {
		if !m.Voter && rng.IntN(2) == 0 {
			side[m.Name] = true
		}
	}
	return side
}

func voters(members []Member) []string {
	return namesOf(slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !m.Voter }))
}

// leading returns leader if it is a voter, and a random voter otherwise.
func leading(members []Member, leader string, rng *rand.Rand) string {
	if names := voters(members); !slices.Contains(names, leader) {
		return names[rng.IntN(len(names))]
	}
	return leader
}

// follower returns a random voter other than the leader.
func follower(members []Member, leader string, rng *rand.Rand) string {
	names := slices.DeleteFunc(voters(members), func(n string) bool { return n == leader })
	return names[rng.IntN(len(names))]
}

func shuffled(names []string, rng *rand.Rand) []string {
	rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

// minority returns a random size for a minority of n voters. The result is at least 1.
func minority(n int, rng *rand.Rand) int { return 1 + rng.IntN(max(1, (n-1)/2)) }

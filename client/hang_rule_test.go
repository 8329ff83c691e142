package client

import (
	"testing"
	"time"
)

// silentLink describes what a monitor observes after a connection has fallen silent.
type silentLink struct {
	// own and other are the times that the request's address and another one take to answer a ping. Zero means never.
	own, other time.Duration
	downUntil  time.Duration // no ping is answered before
	moves      bool          // bytes move every second after all
	proxy      bool          // the route blocks heartbeats
	balanced   bool          // another node answers at the request's address
}

// play applies p for a minute, and returns its last action, the time of that, and the time of its first ping.
func (l silentLink) play(p leavePolicy) (last action, at, pinged time.Duration) {
	start := time.Unix(1e9, 0)
	o := observation{heard: !l.proxy, node: "n1"}
	var d decision
	var own, other time.Time // when the pending pings began
	answer := func(pending *time.Time, wanted bool, takes time.Duration, result *pingResult) {
		if wanted && pending.IsZero() && at >= l.downUntil {
			*pending = o.now
		}
		if takes > 0 && !pending.IsZero() && o.now.Sub(*pending) >= takes {
			*result, *pending = pingResult{began: *pending, ended: o.now, beats: !l.proxy, blocked: l.proxy, node: "n"}, time.Time{}
		}
	}
	for next := time.Duration(0); at < time.Minute; at += time.Millisecond {
		o.now, o.silence = start.Add(at), at
		if l.moves {
			o.silence %= time.Second
		}
		answer(&own, d.pingOwn, l.own, &o.ping)
		if !l.balanced {
			o.nodeAnswered = o.ping.ended
		}
		answer(&other, d.pingOthers, l.other, &o.otherPing)
		if at < next {
			continue
		}
		d = p.decide(d.suspicion, o)
		next = at + d.wait
		if d.pingOwn && pinged == 0 {
			pinged = at
		}
		if d.action > reportOutage {
			break
		}
	}
	return d.action, at, pinged
}

func TestLeavePolicy_FollowsTheManual(t *testing.T) {
	const ms, never = time.Millisecond, time.Minute
	read, write := leavePolicy{limit: silenceLimit}, leavePolicy{limit: silenceLimit, write: true}
	tracker := leavePolicy{limit: silenceLimit, reports: true}
	for _, tc := range []struct {
		name   string
		policy leavePolicy
		link   silentLink
		want   action
		after  time.Duration
	}{
		// The client keeps a connection while bytes move in either direction, and checks its addresses when none do.
		{"bytes move", read, silentLink{moves: true, own: ms, other: ms}, stay, never},
		{"no check succeeds", read, silentLink{}, stay, never},
		{"no check succeeds for a tracker", tracker, silentLink{}, reportOutage, never},

		// It leaves after a silence of 3.5 s, or of twice the time until a check succeeded if that is longer.
		{"dead connection", read, silentLink{own: ms}, leaveConnection, 3500 * ms},
		{"dead server", read, silentLink{other: ms}, leaveServer, 3500 * ms},
		{"slow link", read, silentLink{other: 2750 * ms}, leaveServer, 8500 * ms},
		{"short outage", tracker, silentLink{own: ms, downUntil: 4000 * ms}, leaveConnection, 8500 * ms},
		{"reported outage", tracker, silentLink{own: ms, downUntil: 20000 * ms}, leaveConnection, 20000 * ms},

		// A write stays for as long as its node answers the checks, and so does any request on a route without heartbeats.
		{"write", write, silentLink{own: ms, other: ms}, stay, never},
		{"write at a dead server", write, silentLink{other: ms}, leaveServer, 3500 * ms},
		{"write at a dead node behind a load balancer", write, silentLink{own: ms, balanced: true}, leaveConnection, 3500 * ms},
		{"proxy", read, silentLink{proxy: true, own: ms, other: ms}, stay, never},
		{"dead proxy", read, silentLink{proxy: true, other: ms}, leaveServer, 3500 * ms},
		{"overdue poll at a proxy", leavePolicy{limit: silenceLimit, overdue: 10000 * ms}, silentLink{proxy: true, own: ms}, leaveConnection, 10000 * ms},
	} {
		got, at, pinged := tc.link.play(tc.policy)
		// The monitor polls, and the less often the longer a silence lasts.
		if got != tc.want || at < tc.after || at > tc.after+tc.after/10 {
			t.Errorf("%s: got action %d after %v, want %d after %v", tc.name, got, at, tc.want, tc.after)
		}
		if (tc.link.moves && pinged != 0) || (!tc.link.moves && pinged != 1250*ms) {
			t.Errorf("%s: the first check was after %v", tc.name, pinged)
		}
	}
}

func TestLeavePolicy_IsQuickOnlyWhileItLooksForAServer(t *testing.T) {
	for name, tc := range map[string]struct {
		o    observation
		want bool
	}{
		"no response": {observation{}, true},
		"heartbeat":   {observation{heard: true}, false},
		"response":    {observation{responded: true}, false},
		"only server": {observation{alone: true}, false},
	} {
		tc.o.now, tc.o.silence = time.Unix(1e9, 0), time.Second
		if d := (leavePolicy{limit: quickLimit}).decide(suspicion{}, tc.o); d.pingOwn != tc.want {
			t.Errorf("%s: after a second, pingOwn is %t", name, d.pingOwn)
		}
	}
}

package client

import "time"

// A request's timeout cannot tell a hanging node from a busy one or a slow link in good time. The client therefore
// monitors the connection on which it waits (see package heartbeat), by the rule in the manual:
//
//  1. It keeps a connection while bytes move in either direction, and pings its addresses when none do.
//  2. It leaves after silenceLimit, or after twice the time until a ping was answered if that is longer. TCP doubles
//     the time between retransmissions, so a connection that the link has held up would have recovered by then.
//  3. A write stays for as long as its node answers the pings, and so does any request on a route without heartbeats.
//
// This file only decides. It reads no clock and does no I/O; monitor.go does both.

const (
	// suspectAfter is the silence at which the pings begin. It just exceeds the time between two heartbeats.
	suspectAfter = 1250 * time.Millisecond
	// silenceLimit is the shortest silence after which the client leaves a connection. A waiter has 5 seconds
	// to claim its lock, and a journal to confirm a write.
	silenceLimit = 3500 * time.Millisecond
	// retransmitMargin allows for TCP's first retransmission timeout.
	retransmitMargin = 500 * time.Millisecond
	// quickLimit replaces silenceLimit for the first attempt of a tracker's request that a healthy node does not hold.
	quickLimit = 1500 * time.Millisecond
	// pingInterval is the time between two pings while a connection is silent for a good reason.
	pingInterval = 3 * time.Second
	// monitorPoll is how often a monitor looks at a suspect connection.
	monitorPoll = 50 * time.Millisecond
)

// scale shortens a duration that suits silenceLimit in proportion to a shorter limit.
func scale(d, limit time.Duration) time.Duration {
	return time.Duration(float64(d) * (float64(limit) / float64(silenceLimit)))
}

// leavePolicy says when an attempt gives up on its server before the timeout. With the zero value, it never does.
type leavePolicy struct {
	// limit is the silence after which the client leaves a server from which nothing has arrived, on a fast link.
	limit time.Duration
	// overdue, if not zero, replaces limit behind a proxy that blocks heartbeats. It is only for requests that are safe to repeat.
	overdue time.Duration
	// mayRefuse lets a stranded node refuse the request. leavesStranded also ends a request that waits at such a node.
	mayRefuse, leavesStranded bool
	// reports tells Config.OnHealth of a hang.
	reports bool
	// endsInOutage ends the attempt when no server answers a ping. It is for a long wait whose caller gets no such report.
	endsInOutage bool
	// write is set for a request that must not be repeated. It stays for as long as its node responds.
	write bool
}

// patient returns the policy for a last attempt, when no other server has been better.
func (p leavePolicy) patient() leavePolicy {
	return leavePolicy{limit: silenceLimit, reports: p.reports, endsInOutage: p.endsInOutage, write: p.write}
}

// observation is the state of a request's connection, and of the pings, at one time.
type observation struct {
	now       time.Time
	silence   time.Duration // since bytes last moved
	roundTrip time.Duration
	alone     bool // the client has no other server

	shared, heard, responded, inBody bool // see monitor

	ping, otherPing pingResult // the last answered pings of the request's address, and of any other
	node            string     // the node that has the connection, or "" if that is unknown
	nodeAnswered    time.Time  // when that node last answered a ping
}

// expectsHeartbeats reports whether a working connection would have heartbeats now, on the route that the last ping took.
func (o observation) expectsHeartbeats() bool {
	if o.responded {
		return o.inBody
	}
	return o.ping.beats || (o.ping.blocked && o.shared)
}

// suspicion describes a silence that the client is examining. The zero value means that there is none.
type suspicion struct {
	began    time.Time
	initial  time.Duration // the silence with which it began
	quiet    time.Duration // the last result of leavePolicy.quiet
	proof    time.Duration // the silence at which a ping has shown that the link works, or 0
	answered bool          // the request's own address has answered a ping
	reported bool
}

func (s suspicion) suspects() bool { return !s.began.IsZero() }

// action is what a monitor does with its request.
type action int

const (
	stay            action = iota
	reportOutage           // and stay
	leaveConnection        // the address works, so a new connection to it may too
	leaveServer
	restartStream // after a reported outage, only a new response shows whether the node is up to date
)

// decision is the result of leavePolicy.decide.
type decision struct {
	suspicion           // for the next call
	action              action
	pingOwn, pingOthers bool
	wait                time.Duration // until the next call
}

// decide returns what to do after the observation o. s is the suspicion of the previous decision.
func (p leavePolicy) decide(s suspicion, o observation) decision {
	limit := p.limit
	if o.heard || o.responded || o.alone { // A shorter limit only serves to find a working server.
		limit = silenceLimit
	}
	quiet, threshold := p.quiet(o, limit), scale(suspectAfter, limit)
	if !o.heard && !o.inBody {
		threshold += o.roundTrip // It delays only the first heartbeat.
	}

	switch lives := quiet < s.quiet; {
	case !s.suspects() && quiet < threshold:
		return decision{wait: threshold - quiet}
	case !s.suspects():
		s = suspicion{began: o.now, initial: threshold}
	case lives && s.reported && o.responded:
		return decision{action: restartStream}
	case lives:
		return decision{}
	}
	s.quiet = quiet
	return p.examine(s, o, limit)
}

// quiet returns the time since the last sign of life. Where a silence is no reason to leave, an answered ping counts
// as one until the next ping is due.
func (p leavePolicy) quiet(o observation, limit time.Duration) time.Duration {
	var answered time.Time
	if !o.expectsHeartbeats() {
		answered = o.ping.ended
	} else if p.write {
		answered = o.nodeAnswered
	}
	quiet := min(o.silence, o.now.Sub(answered.Add(pingInterval-scale(suspectAfter, limit))))
	if p.overdue > 0 && o.ping.blocked && !o.responded && !o.expectsHeartbeats() {
		return max(quiet, o.silence-p.overdue+silenceLimit) // The response itself is the only heartbeat.
	}
	return quiet
}

// examine decides on a connection whose silence continues.
func (p leavePolicy) examine(s suspicion, o observation, limit time.Duration) decision {
	waited := o.now.Sub(s.began)
	silence := s.initial + waited
	d := decision{suspicion: s, wait: min(max(monitorPoll, waited/20), limit/10)}
	d.answered = o.ping.answers(s.began)
	// A write keeps looking for its own node, because a load balancer may have chosen another.
	d.pingOwn = !d.answered || (p.write && o.node != "" && o.ping.node != "")
	// An address that gets routine pings usually answers, so the others are asked only if it is late.
	asksOthers := !o.ping.isRoutine() || waited >= pingAgainAfter+2*o.roundTrip

	switch {
	case s.proof > 0 && silence < p.leaveAfter(s, limit):
	case s.proof > 0 && d.answered:
		d.action = leaveConnection
	case s.proof > 0:
		d.action = leaveServer
	case d.answered || (asksOthers && o.otherPing.answers(s.began)):
		d.proof = silence // If the ping is also a sign of life, the next decision ends the suspicion.
	default:
		d.pingOthers = asksOthers
		switch isOutage := waited >= pingTimeout+3*o.roundTrip; {
		case isOutage && p.endsInOutage:
			d.action = leaveServer
		case isOutage && p.reports:
			d.action, d.reported = reportOutage, true
		}
	}
	return d
}

// leaveAfter returns the silence at which the client leaves a connection whose link has proved to work.
func (p leavePolicy) leaveAfter(s suspicion, limit time.Duration) time.Duration {
	if s.reported && !p.write {
		return s.proof // After a long outage, a new connection is much quicker than the next retransmission.
	}
	return max(limit, 2*s.proof+scale(retransmitMargin, limit))
}

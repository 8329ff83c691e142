package http

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	nethttp "net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
)

const (
	defaultLockDelay = 15 * time.Second
	maxLockDelay     = time.Minute
	maxSessionTTL    = 24 * time.Hour
	// nodeCheck is the default health check that Consul's clients expect a session to have.
	// Holdfast reports it but runs no checks.
	nodeCheck = "serfHealth"
	// maxSessionBody is the maximum body of a request to create a session, in bytes. It is small
	// because all of the body is stored with the session.
	maxSessionBody = 64 << 10
	// maxSessionID is the maximum length of a session ID in a request.
	maxSessionID = command.MaxOnceKey

	sessionTooLarge = "Session is too large"
	hintSessionSize = "shorten the session's name or its list of checks"
)

// sessionRequest is the body of a request to create a session. Field names are matched
// case-insensitively, and unknown fields are ignored.
type sessionRequest struct {
	Name, Node           string
	LockDelay            *lockDelay
	Behavior             command.Behavior
	TTL                  string
	NodeChecks, Checks   []string // Checks is what older clients call NodeChecks
	ServiceChecks        []struct{ ID string }
	Namespace, Partition string
}

// lockDelay is a duration that is decoded from a string in Go's syntax or from a number of
// nanoseconds. As in Consul, a value below 1000 means seconds.
type lockDelay time.Duration

func (d *lockDelay) UnmarshalJSON(b []byte) error {
	var v float64 // exact for all allowed values
	if b[0] == '"' {
		var s string
		if err := json.Unmarshal(b, &s); err != nil {
			return err
		}
		t, err := time.ParseDuration(s)
		if err != nil {
			return errors.New(string(b) + " is not a duration like 15s")
		}
		v = float64(t)
	} else if err := json.Unmarshal(b, &v); err != nil {
		return errors.New(string(b) + " is neither a duration nor a number")
	}
	if v < 0 {
		return errors.New(string(b) + " is negative")
	}
	if v < 1000 {
		v *= float64(time.Second)
	}
	*d = lockDelay(min(v, float64(maxLockDelay)))
	return nil
}

// createSession serves PUT /v1/session/create.
func (s *Server) createSession(x *Exchange) error {
	session, err := x.readSession()
	create := &command.SessionCreate{Session: session}
	var c command.Command
	if err == nil {
		c, err = x.idempotent(create)
	}
	if err != nil {
		return err
	}
	create.Session.ID = s.sessionID(c)
	fill(&create.Session.Node, s.nodeName())
	if _, err := x.Propose(c); err != nil {
		return err
	}
	return x.ReplyValue(struct{ ID string }{create.Session.ID})
}

// sessionID returns the ID for a new session. If the request has an idempotency key, the ID is derived from
// the key and the request, so that every node assigns the same ID to a retry. A retry after the retention period
// finds the session if it still exists, and otherwise creates a new session with the same ID.
func (s *Server) sessionID(create command.Command) string {
	once, ok := create.(*command.Once)
	if !ok {
		return s.sessionIDs.Next()
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "session %s %q %x", s.status.Status().Cluster.ID, once.Key, once.Request))
	return command.UUID(sum[:]).OfVersion(8).String() // the version for custom formats
}

// readSession parses the optional body of a request to create a session.
func (x *Exchange) readSession() (command.Session, error) {
	body, err := x.ReadBody(maxSessionBody, sessionTooLarge, hintSessionSize)
	if err != nil {
		return command.Session{}, err
	}
	var r sessionRequest
	if len(body) > 0 {
		if err := Decode(body, &r); err != nil {
			return command.Session{}, BadRequest("Request decode failed: " + err.Error())
		}
	}
	return r.session(x.s.cfg.SessionTTLMin)
}

// session validates the request and converts it to a session. The caller fills in the ID, and the
// node if the request names none.
func (r *sessionRequest) session(ttlMin time.Duration) (command.Session, error) {
	v := command.Session{Name: r.Name, Node: r.Node, LockDelay: defaultLockDelay, Behavior: r.Behavior, TTL: r.TTL}
	if r.LockDelay != nil {
		v.LockDelay = time.Duration(*r.LockDelay)
	}
	if err := CheckScope(r.Namespace, r.Partition); err != nil {
		return v, err
	}
	fill(&v.Behavior, command.BehaviorRelease)
	if v.Behavior != command.BehaviorRelease && v.Behavior != command.BehaviorDelete {
		return v, badSession("Invalid Behavior setting '"+string(v.Behavior)+"'", "use release or delete")
	}
	if v.TTL != "" {
		ttl, err := time.ParseDuration(v.TTL)
		if err != nil {
			return v, badSession("Invalid Session TTL '"+v.TTL+"': "+err.Error(), "use a duration such as 30s")
		}
		if ttl != 0 && (ttl < ttlMin || ttl > maxSessionTTL) {
			return v, badSession(fmt.Sprintf("Invalid Session TTL '%s', must be between %v and %v", v.TTL, ttlMin, maxSessionTTL),
				"the minimum is set by --session-ttl-min on the node")
		}
	}
	switch {
	case r.NodeChecks != nil:
		v.NodeChecks = r.NodeChecks
	case r.Checks != nil:
		v.NodeChecks = r.Checks
	default:
		v.NodeChecks = []string{nodeCheck}
	}
	// Holdfast runs no health checks, so none could end the session. Consul rejects an unregistered check in these words.
	named := slices.Concat(r.NodeChecks, r.Checks)
	for _, check := range r.ServiceChecks {
		named = append(named, check.ID)
	}
	for _, check := range named {
		if check != nodeCheck {
			return v, badSession("Missing check '"+check+"' registration", "Holdfast has no health checks; remove the check, and give the session a TTL")
		}
	}
	return v, nil
}

// badSession returns the error for an invalid session. It uses status 500 because Consul does, and
// clients match both the status and the text.
func badSession(text, hint string) *Problem {
	return &Problem{Status: nethttp.StatusInternalServerError, Code: codeBadRequest, Text: text, Hint: hint}
}

// sessionOf returns the session ID in the request path.
func (x *Exchange) sessionOf() (string, error) {
	id := x.PathArg()
	switch {
	case id == "":
		return "", BadRequest("Missing session").Advise("add a session ID to the path; GET /v1/session/list lists the sessions")
	case len(id) > maxSessionID:
		return "", BadRequest("Session id is too long (" + SizesOf(int64(len(id)), maxSessionID) + ")")
	}
	return id, nil
}

// destroySession serves PUT /v1/session/destroy/ID.
func (s *Server) destroySession(x *Exchange) error { return x.endSession(false) }

// revokeSession serves PUT /v1/session/revoke/ID.
func (s *Server) revokeSession(x *Exchange) error { return x.endSession(true) }

func (x *Exchange) endSession(revoke bool) error {
	id, err := x.sessionOf()
	if err != nil {
		return err
	}
	queued := x.Query.Has(ParamMatch)
	if queued && x.Query.Get(ParamMatch) != "queued" {
		return BadRequest("Invalid match: must be queued")
	}
	if _, err := x.Propose(&command.SessionDestroy{ID: id, Revoke: revoke, OnlyQueued: queued}); err != nil {
		return err
	}
	return x.ReplyValue(true)
}

// renewSession serves PUT /v1/session/renew/ID.
func (s *Server) renewSession(x *Exchange) error {
	id, err := x.sessionOf()
	if err != nil {
		return err
	}
	session, err := x.Store.RenewSession(x.Context(), id)
	if errors.Is(err, command.ErrSessionNotFound) {
		err = Reworded(command.ErrSessionNotFound, "Session id '"+id+"' not found")
	}
	if err != nil {
		return err
	}
	x.out = append(x.out[:0], '[')
	x.out = appendSession(x.out, &session)
	x.out = append(x.out, ']')
	return x.replyJSON(nethttp.StatusOK)
}

// getSession serves GET /v1/session/info/ID.
func (s *Server) getSession(x *Exchange) error {
	id, err := x.sessionOf()
	if err == nil {
		err = x.checkSessionIsHeld(id)
	}
	if err != nil {
		return err
	}
	return s.readSessions(x, func(v command.View, give func(command.Session) bool) error {
		session, err := v.Session(id)
		if guard.LacksSession(err) {
			return nil
		}
		if err == nil {
			give(session)
		}
		return err
	})
}

// getSessions serves GET /v1/session/list.
func (s *Server) getSessions(x *Exchange) error {
	x.EdgeHeader()
	return s.readSessions(x, func(v command.View, give func(command.Session) bool) error { return v.Sessions(give) })
}

// getNodeSessions serves GET /v1/session/node/NAME.
func (s *Server) getNodeSessions(x *Exchange) error {
	name := x.PathArg()
	if name == "" {
		return BadRequest("Missing node name")
	}
	if err := x.checkNodeIsAtSite(name); err != nil {
		return err
	}
	return s.readSessions(x, func(v command.View, give func(command.Session) bool) error {
		return v.Sessions(func(session command.Session) bool { return session.Node != name || give(session) })
	})
}

// readSessions responds with the list of sessions that find yields, which may be empty. All session
// reads use the same index, which is the last revision that created or removed a session.
func (s *Server) readSessions(x *Exchange, find func(v command.View, give func(command.Session) bool) error) error {
	opts, err := x.ReadOptions()
	if err != nil {
		return err
	}
	var index uint64
	evaluate := func(v command.View) error {
		x.resetReply()
		if index = v.SessionsRevision(); x.knows(index) {
			return nil
		}
		x.out = append(x.out, '[')
		n, began := 0, time.Now()
		var stop error
		err := find(v, func(session command.Session) bool {
			if n > 0 {
				x.out = append(x.out, ',')
			}
			x.out = appendSession(x.out, &session)
			n++
			stop = x.checkListingLimits(n, began)
			return stop == nil
		})
		x.out = append(x.out, ']')
		return errors.Join(stop, err)
	}
	info, err := x.block(command.Target{Kind: command.TargetSessions}, opts, evaluate, &index)
	if err != nil {
		return x.FailRead(&info, err)
	}
	x.ReadHeaders(&info, max(index, 1))
	x.markHiddenSessions(find)
	return x.replyJSON(nethttp.StatusOK)
}

// appendSession appends a session in Consul's JSON form.
func appendSession(b []byte, s *command.Session) []byte {
	b = append(b, `{"ID":`...)
	b = jsonenc.AppendString(b, s.ID)
	b = append(b, `,"Name":`...)
	b = jsonenc.AppendString(b, s.Name)
	b = append(b, `,"Node":`...)
	b = jsonenc.AppendString(b, s.Node)
	b = append(b, `,"LockDelay":`...)
	b = jsonenc.AppendUint(b, uint64(s.LockDelay))
	b = append(b, `,"Behavior":`...)
	b = jsonenc.AppendString(b, string(s.Behavior))
	b = append(b, `,"TTL":`...)
	b = jsonenc.AppendString(b, s.TTL)
	b = append(b, `,"NodeChecks":[`...)
	for i, check := range s.NodeChecks {
		if i > 0 {
			b = append(b, ',')
		}
		b = jsonenc.AppendString(b, check)
	}
	b = append(b, `],"ServiceChecks":`...)
	if len(s.ServiceChecks) > 0 {
		b = append(b, s.ServiceChecks...)
	} else {
		b = append(b, "null"...)
	}
	if a := s.Creator; a != nil {
		b = append(b, `,"Owner":`...)
		b = jsonenc.AppendString(b, command.OwnerInfo{AccessorID: a.Accessor, Description: a.Token, Root: s.Root}.String())
	}
	b = append(b, `,"CreateIndex":`...)
	b = jsonenc.AppendUint(b, s.CreateRevision)
	b = append(b, `,"ModifyIndex":`...) // a session never changes
	b = jsonenc.AppendUint(b, s.CreateRevision)
	return append(b, '}')
}

package http

import (
	"encoding/json"
	"errors"
	nethttp "net/http"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// autopilot is the autopilot configuration in Consul's JSON form. DeadServerTime, VoterCleanupTime
// and LearnerCleanupTime are Holdfast extensions.
type autopilot struct {
	CleanupDeadServers      bool
	LastContactThreshold    duration
	MaxTrailingLogs         uint64
	MinQuorum               uint64
	ServerStabilizationTime duration
	RedundancyZoneTag       string
	DisableUpgradeMigration bool
	UpgradeVersionTag       string
	DeadServerTime          duration
	VoterCleanupTime        duration
	LearnerCleanupTime      duration
	CreateIndex             uint64
	ModifyIndex             uint64
}

// autopilotOf converts a stored configuration to its JSON form. revision is the revision at which
// it was set, or 0 for the default.
func autopilotOf(a *nodestatus.Autopilot, revision uint64) autopilot {
	return autopilot{
		CleanupDeadServers: a.CleanupDeadServers, LastContactThreshold: duration(a.LastContactThreshold),
		MaxTrailingLogs: a.MaxTrailingLogs, MinQuorum: a.MinQuorum, ServerStabilizationTime: duration(a.ServerStabilizationTime),
		RedundancyZoneTag: a.RedundancyZoneTag, DisableUpgradeMigration: a.DisableUpgradeMigration, UpgradeVersionTag: a.UpgradeVersionTag,
		DeadServerTime: duration(a.DeadServerTime), VoterCleanupTime: duration(a.VoterCleanupTime), LearnerCleanupTime: duration(a.LearnerCleanupTime),
		CreateIndex: revision, ModifyIndex: revision,
	}
}

// setting converts the configuration to its stored form.
func (a *autopilot) setting() nodestatus.Autopilot {
	return nodestatus.Autopilot{
		CleanupDeadServers: a.CleanupDeadServers, LastContactThreshold: time.Duration(a.LastContactThreshold),
		MaxTrailingLogs: a.MaxTrailingLogs, MinQuorum: a.MinQuorum, ServerStabilizationTime: time.Duration(a.ServerStabilizationTime),
		RedundancyZoneTag: a.RedundancyZoneTag, DisableUpgradeMigration: a.DisableUpgradeMigration, UpgradeVersionTag: a.UpgradeVersionTag,
		DeadServerTime: time.Duration(a.DeadServerTime), VoterCleanupTime: time.Duration(a.VoterCleanupTime),
		LearnerCleanupTime: time.Duration(a.LearnerCleanupTime),
	}
}

// check validates the configuration. Members report twice a second, so a member that has been
// silent for less than shortestDead may still be healthy.
func (a *autopilot) check() error {
	const shortestDead = duration(time.Second)
	switch {
	case a.LastContactThreshold < 0 || a.ServerStabilizationTime < 0:
		return errors.New("durations must not be negative")
	case min(a.DeadServerTime, a.VoterCleanupTime, a.LearnerCleanupTime) < shortestDead:
		return errors.New("DeadServerTime, VoterCleanupTime and LearnerCleanupTime must be at least 1s")
	}
	return nil
}

// duration is encoded as a string in Go's syntax, and decoded from such a string or from a number
// of nanoseconds.
type duration time.Duration

// MarshalJSON implements json.Marshaler.
func (d duration) MarshalJSON() ([]byte, error) {
	return strconv.AppendQuote(nil, time.Duration(d).String()), nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (d *duration) UnmarshalJSON(b []byte) error {
	if json.Unmarshal(b, (*int64)(d)) == nil {
		return nil
	}
	var text string
	_ = json.Unmarshal(b, &text) // any other type leaves it empty, which is not a duration
	v, err := time.ParseDuration(text)
	if err != nil {
		return errors.New(string(b) + " is not a duration like 200ms")
	}
	*d = duration(v)
	return nil
}

func readAutopilot(v command.View) (*autopilot, error) {
	pilot := nodestatus.DefaultAutopilot
	value, revision, err := v.Setting(command.SettingAutopilot)
	if err == nil && revision > 0 {
		err = json.Unmarshal(value, &pilot)
	}
	a := autopilotOf(&pilot, revision)
	return &a, err
}

// MaxSettingBody is the maximum request body for a setting, in bytes.
const MaxSettingBody = 64 << 10

func (s *Server) putAutopilot(x *Exchange) error {
	body, err := x.ReadBody(MaxSettingBody, "Autopilot configuration is too large", "send only the documented fields")
	if err != nil {
		return err
	}
	now, info, err := ReadFrom(x, command.ReadOptions{}, readAutopilot)
	if err != nil {
		return x.FailRead(&info, err)
	}
	// Omitted fields are reset to their defaults, as in Consul. Holdfast's extensions keep their
	// values instead, because Consul's tools do not know them and always omit them.
	a := autopilotOf(&nodestatus.DefaultAutopilot, 0)
	a.DeadServerTime, a.VoterCleanupTime, a.LearnerCleanupTime = now.DeadServerTime, now.VoterCleanupTime, now.LearnerCleanupTime
	if err := DecodeStrictly(body, &a); err != nil {
		return BadRequest("Error parsing autopilot config: " + err.Error())
	}
	if err := a.check(); err != nil {
		return BadRequest("Error parsing autopilot config: " + err.Error())
	}
	index, err := x.Query.Number(ParamCAS)
	if err != nil {
		return err
	}
	value, err := json.Marshal(a.setting())
	if err != nil {
		return err
	}
	return x.ProposeAndReply(&command.SettingPut{Name: command.SettingAutopilot, Value: value, CAS: x.Query.Has(ParamCAS), Index: index}, "")
}

// lastContact returns the time since the leader heard from a member, in Consul's format.
func lastContact(m *nodestatus.MemberHealth) string {
	if m.LastContact < 0 {
		return "never"
	}
	return m.LastContact.Round(time.Millisecond).String()
}

// serverFacts holds the fields of a server that the autopilot health and state responses share.
type serverFacts struct {
	ID, Name, Address, Version string
	LastContact                string
	LastTerm, LastIndex        uint64
	Healthy                    bool
	StableSince                time.Time
	// Role and UnhealthyBecause are Holdfast extensions.
	Role             command.Role
	UnhealthyBecause string `json:",omitempty"`
}

func factsOf(m *nodestatus.MemberHealth) serverFacts {
	return serverFacts{
		ID: m.ID, Name: m.Name, Address: m.Address, Version: consulVersion,
		LastContact: lastContact(m), LastTerm: m.LastTerm, LastIndex: m.LastIndex,
		Healthy: m.Healthy, StableSince: m.StableSince.UTC().Truncate(time.Second),
		Role: m.Role, UnhealthyBecause: m.UnhealthyBecause,
	}
}

// serverHealth is one server of GET /v1/operator/autopilot/health.
type serverHealth struct {
	serverFacts
	SerfStatus    string
	Leader, Voter bool
}

// The status of a member that the leader has heard from recently, and of a silent member.
const (
	statusAlive  = "alive"
	statusFailed = "failed"
)

func aliveStatus(m *nodestatus.MemberHealth) string {
	if m.LastContact >= 0 && m.LastContact <= nodestatus.SilentAfter+2*m.RoundTrip {
		return statusAlive
	}
	return statusFailed
}

func (s *Server) getAutopilotHealth(x *Exchange) error {
	h, err := s.status.Health(x.Context())
	if err != nil {
		return err
	}
	v := struct {
		Healthy          bool
		FailureTolerance int
		Servers          []serverHealth
	}{h.Healthy, h.FailureTolerance, []serverHealth{}}
	for i := range h.Members {
		m := &h.Members[i]
		v.Servers = append(v.Servers, serverHealth{factsOf(m), aliveStatus(m), m.Leader, m.Voter})
	}
	status := nethttp.StatusOK
	if !h.Healthy {
		status = nethttp.StatusTooManyRequests
	}
	return x.replyStatus(status, &v)
}

// serverState is one server of GET /v1/operator/autopilot/state.
type serverState struct {
	serverFacts
	NodeStatus string
	Status     string
	Meta       map[string]string
	NodeType   string
}

func (s *Server) getAutopilotState(x *Exchange) error {
	h, err := s.status.Health(x.Context())
	if err != nil {
		return err
	}
	v := struct {
		Healthy          bool
		FailureTolerance int
		Leader           string
		Voters           []string
		Servers          map[string]serverState
	}{h.Healthy, h.FailureTolerance, h.Leader, []string{}, map[string]serverState{}}
	for i := range h.Members {
		m := &h.Members[i]
		st := serverState{
			serverFacts: factsOf(m), NodeStatus: aliveStatus(m), Status: "non-voter", NodeType: nodeType(m.Role),
			Meta: map[string]string{"holdfast-site": m.Site, "holdfast-version": m.Version},
		}
		switch {
		case m.Leader:
			st.Status = "leader"
		case m.Voter:
			st.Status = "voter"
		}
		if m.Voter {
			v.Voters = append(v.Voters, m.ID)
		}
		v.Servers[m.ID] = st
	}
	return x.ReplyValue(&v)
}

// nodeType returns Consul's name for a member's role.
func nodeType(r command.Role) string {
	if r == command.RoleLearner {
		return "read-replica"
	}
	return string(r)
}

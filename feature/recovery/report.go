package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// Member is the part of a member that a survey and a promotion need.
type Member struct {
	ID   string
	View func() (command.View, error)
	// MemberStatuses returns the replica status of each given member, and the latest epoch that this member knows of.
	MemberStatuses func(context.Context, []command.Member) ([]command.Standing, uint64)
	// Authorities returns the value of client.Survivors.Authorities.
	Authorities func() []string
	// AdoptSecret verifies and stores the cluster secret, and restarts the node with it.
	AdoptSecret func(secret []byte) error
	// Reclaim makes a fenced voter the seed of a new epoch.
	Reclaim func(context.Context) error

	node *node.Node // set by AddSurvey
}

// AddSurvey serves the member's report on reachable nodes and known backups, on both of its ports.
// A new host has no token, so it uses the peer port.
func AddSurvey(n *node.Node, s *http.Server, m *Member) {
	n.Handle(peerproto.MethodRecoveryReport, node.JSON(func(ctx context.Context, _ command.Hello, _ struct{}) (client.Survivors, error) {
		return m.report(ctx)
	}))
	m.node = n
	AddSurveyRoutes(s, m)
}

// AddSurveyRoutes adds only the routes. m is nil at an edge, which does not serve them.
func AddSurveyRoutes(s *http.Server, m *Member) {
	s.Handle("GET", "/v1/operator/recovery", m.getReport, http.RuleOperatorWrite, http.Options{Params: http.ParamSet(http.ParamID)})
	s.Handle("PUT", "/v1/operator/recovery/secret", m.putSecret, http.RuleACLWrite, http.Options{Action: "an operator gave this node the cluster secret"})
	s.Handle("PUT", "/v1/operator/recovery/reclaim", m.reclaim, http.RuleOperatorWrite, http.Options{
		Action: "an operator reclaimed the cluster for its fenced voters",
	})
}

func (m *Member) reclaim(x *http.Exchange) error { return x.ReplyOrFail(true, m.Reclaim(x.Context())) }

// getReport serves GET /v1/operator/recovery. It relays another member's report, so that the token need not go there.
func (m *Member) getReport(x *http.Exchange) error {
	if id := x.Query.Get(http.ParamID); id != "" && m.node != nil {
		report, err := m.node.AskMember(x.Context(), id, peerproto.MethodRecoveryReport, []byte("{}"))
		return x.ReplyOrFail(json.RawMessage(report), err)
	}
	return x.ReplyOrFail(m.report(x.Context()))
}

func (m *Member) report(ctx context.Context) (client.Survivors, error) {
	v, err := m.View()
	if err != nil {
		return client.Survivors{}, err
	}
	cluster := v.Cluster()
	s := client.Survivors{
		Node: m.ID, Cluster: command.ShortID(cluster.ID), HomeSite: cluster.HomeSite, Epoch: cluster.Epoch,
		Locations: locations(v), Authorities: m.Authorities(), ClientAddresses: map[string]string{},
	}
	members, err := v.Members()
	v.Close()
	for _, member := range members {
		s.ClientAddresses[member.ID] = member.HTTPAddr
	}
	s.Members, s.LatestEpoch = m.MemberStatuses(ctx, members)
	return s, err
}

// locations returns the value of client.Survivors.Locations. An unreadable record must not prevent a recovery.
func locations(v command.View) []string {
	all := []string{""}
	var backup command.BackupSettings
	if value, _, err := v.Setting(command.SettingBackup); err == nil && json.Unmarshal(value, &backup) == nil {
		all[0] = backup.To
	}
	_ = v.Settings(command.SettingsOfCoverage, "", func(s command.Setting) bool {
		var record struct{ Location string }
		if json.Unmarshal(s.Value, &record) == nil && record.Location != "" && !slices.Contains(all, record.Location) {
			all = append(all, record.Location)
		}
		return true
	})
	return all
}

// putSecret serves PUT /v1/operator/recovery/secret. No error or log line may quote the body.
func (m *Member) putSecret(x *http.Exchange) error {
	if err := x.Need(acl.Write, acl.Operator, ""); err != nil {
		return err
	}
	if !x.IsEncrypted() {
		return http.BadRequest("The cluster secret is accepted only over HTTPS")
	}
	secret, err := x.ReadBody(maxSecretFile, "The cluster secret is too large", "send the contents of the secret file")
	if err != nil {
		return err
	}
	s, err := m.report(x.Context())
	if err != nil {
		return err
	}
	if hasQuorum(s.Members) {
		return command.ErrHomeReachable.With("a majority of its voters is reachable, so this node needs no secret")
	}
	if err = m.AdoptSecret(secret); errors.Is(err, command.ErrNoTarget) {
		return http.BadRequest(err.Error())
	}
	return x.ReplyOrFail(true, err)
}

// maxSecretFile bounds the work of deriving a CA from each line.
const maxSecretFile = 4 << 10

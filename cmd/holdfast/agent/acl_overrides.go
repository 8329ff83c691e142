package agent

import (
	"context"
	"encoding/json"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/upstream"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// overridesPeriod is how often a member that cannot apply entries asks the leader whether tokens have changed.
const overridesPeriod = time.Second

// tokenMember implements acl.Member.
type tokenMember struct{ run *nodeRun }

func (m tokenMember) CannotApply() bool { return m.run.node.CannotApply() }

func (m tokenMember) Trails() (trails, responds bool) { return m.run.node.Trails() }

func (m tokenMember) View() (command.View, error) { return m.run.node.View() }

func (m tokenMember) OutdateSettings() { m.run.state.OutdateSettings() }

func (m tokenMember) CheckTokens(ctx context.Context, c acl.TokenCheck) (changes acl.TokenChanges, err error) {
	req := struct {
		acl.TokenCheck
		node.PausedReport
	}{TokenCheck: c}
	if m.run.node.Paused() {
		req.Problem = m.run.memberProblem()
	}
	b, err := m.run.node.CheckTokens(ctx, bytesutil.MustJSON(req), c.Token == "") // a client waits for a single token
	if err == nil {
		err = json.Unmarshal(b, &changes)
	}
	return changes, err
}

// checkTokens implements node.Config.CheckTokens.
func checkTokens(v command.View, req []byte) ([]byte, error) {
	var c acl.TokenCheck
	if err := json.Unmarshal(req, &c); err != nil {
		return nil, err
	}
	changes, err := c.Respond(v, func(after uint64, fn func(uint64, string) bool) error {
		return v.(upstream.MemberView).ScanTouched(after, func(t edgedb.Touched) bool {
			if t.Kind != edgedb.TouchedSetting {
				t.Name = ""
			}
			return fn(t.Revision, t.Name)
		})
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(changes)
}

// tokenRecords implements http.ACL.Records on a member.
func (r *nodeRun) tokenRecords(v command.View, hash string) (acl.Records, error) {
	return r.recovery.overrides.Records(tokenMember{r}, v, hash)
}

// refreshOverrides keeps revocations working while a member cannot apply entries. It returns when the run ends.
func (r *nodeRun) refreshOverrides() {
	isStuck := func() bool { return r.node.CannotApply() || r.node.RefusedBecause() != "" }
	retry.Every(r.ctx, overridesPeriod, func() {
		// While ACLs are off, such a member must still learn that they have been turned on.
		if r.checksTokens.Load() || isStuck() || r.recovery.overrides.Lost() || r.recovery.overrides.Incomplete() {
			r.recovery.overrides.Refresh(r.ctx, tokenMember{r})
		}
	})
}

package recovery

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// advanceRevision serves POST /v1/operator/advance-revision.
func (a *api) advanceRevision(x *http.Exchange) error {
	after, err := x.Query.PositiveNumber(http.ParamAfter)
	if err != nil {
		return err
	}
	if after > command.MaxAdvance {
		return http.BadRequest("Invalid after: must be at most 2^50")
	}
	if _, err := a.server.Unguarded().Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		after = max(after, recoveryFloor(v, time.Now()))
		return nil
	}); err != nil {
		return err
	}
	res, err := x.Propose(&command.AdvanceRevision{After: after})
	if err != nil {
		return err
	}
	x.NoteChange("revision", nil, res.Revision)
	return x.ReplyValue(struct{ Revision uint64 }{res.Revision})
}

// recoveryFloor returns the revision that a jump must pass, in case the disk revert has also lost an earlier jump.
func recoveryFloor(v command.View, now time.Time) uint64 {
	history, ok := v.(interface {
		Outages() command.Outages
		Stamp() (command.Stamp, time.Time)
	})
	if !ok {
		return command.ClockRevision(now)
	}
	_, saved := history.Stamp()
	return history.Outages().RecoveryFloor(v.Revision(), saved, now)
}

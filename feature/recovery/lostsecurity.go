package recovery

import (
	"cmp"

	"github.com/holdfast-db/holdfast/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/sites"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
)

// getLostSecurity serves GET /v1/operator/lost-security.
func getLostSecurity(v command.View) (command.LostSecurity, error) {
	lost, err := lossreport.ReadLostSecurity(v)
	lost.Records = append([]command.LostRecord{}, lost.Records...) // never null
	lost.Removed, lost.RemovedAt = nil, nil
	for i := range lost.Records {
		lost.Records[i].Setting = ""
	}
	limited, rulesErr := sites.WriteLimited(v)
	lost.WriteLimited = append(lost.WriteLimited, limited...)
	if err = cmp.Or(err, rulesErr); err == nil {
		lost.KeyLimited, err = command.NarrowedSites(v)
	}
	return lost, err
}

// acknowledgeLostSecurity serves DELETE /v1/operator/lost-security. It empties the setting, because a restore
// would add a deleted one again.
func acknowledgeLostSecurity(x *http.Exchange) error {
	_, err := x.ChangeSettings(x.Store, sites.MaxRulesAttempts, func(v command.View) (*command.SettingsChange, error) {
		value, at, err := v.Setting(command.SettingLostSecurity)
		if err = cmp.Or(err, x.CheckCAS(at)); err != nil || len(value) == 0 {
			return nil, err
		}
		kept, err := keptrules.ReadKeptPolicies(v)
		released := kept.ChangesTo(kept.Released())
		return &command.SettingsChange{Changes: append(released, command.SettingChange{Name: command.SettingLostSecurity, CAS: true, Index: at})}, err
	})
	return x.ReplyOrFail(true, err)
}

package sites

import (
	"reflect"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// followerChanges returns the changes that store followed, which is the result of stored.Followed. Each stored policy is
// thus complete, so that its readers, edges and recoveries need no second one.
func followerChanges(stored, followed command.SitePolicies) (changes []command.SettingChange) {
	for i, p := range followed {
		if !reflect.DeepEqual(p, stored[i]) {
			changes = append(changes, command.SettingChange{Name: command.SettingsOfSitePolicies + p.Site, Value: bytesutil.MustJSON(p)})
		}
	}
	return changes
}

// measureMiss records an effect if the policy p of a site keeps access that its pattern or label withdraws.
func (m *gainMeter) measureMiss(site string, p, was, is *command.SitePolicy) {
	if siterules.Misses(site, p, was, is) {
		m.missed = true
		m.effects.Note(command.EffectExpose, "the change misses sites whose own policy or label keeps the access that it withdraws; change those first", site)
	}
}

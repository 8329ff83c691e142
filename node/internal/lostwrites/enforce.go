package lostwrites

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/node/internal/request"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
)

// maxKeptPolicies limits the encoded size of one witness's keptrules.KeptPolicies.
const maxKeptPolicies = 256 << 10

// LimitTrust returns w without the claims that the peer's certificate does not support.
func (rb *Detector) LimitTrust(from command.Hello, w command.Witness) command.Witness {
	if from.MayOnlyLearn {
		w.Trusted, w.Rejoined = false, false
		if m, _ := rb.cluster.Member(from.ID); w.Records != nil && w.Site == "" && m.Name != w.Name {
			w.Records.Values = nil
		}
	}
	return w
}

// raiseMode returns the change that gives the cluster the lost ACL mode of w. Without tokens, that would
// lock out the operator.
func raiseMode(v command.View, w command.Witness, since uint64) ([]command.SettingChange, error) {
	s, at, err := command.ReadACLSetting(v)
	_, first, firstErr := v.Setting(command.SettingACLBootstrap)
	members, membersErr := v.Members()
	lostMode := w.Trusted && s.ChosenAt < since && w.Restrictions.StricterMode(s.Mode)
	if err = cmp.Or(err, firstErr, membersErr); err != nil || first == 0 || !lostMode {
		return nil, err
	}
	// A higher ChosenAt would overrule a witness with a still stricter mode.
	s.Mode, s.ChosenAt = w.Restrictions.Mode, max(s.ChosenAt, 1)
	value, err := json.Marshal(s.WithFlags(members, "", ""))
	return []command.SettingChange{{Name: command.SettingACLMode, Value: value, CAS: true, Index: at}}, err
}

// keepPolicies returns the change that keeps the versions that w has of the lost site policies, except for
// those that an operator has changed since.
func keepPolicies(v command.View, w command.Witness, lost []command.LostRecord) ([]command.SettingChange, error) {
	k, earlier, err := keptrules.KeptPoliciesOf(v, w)
	members, membersErr := v.Members()
	k.Site, k.OfEdge = w.Site, w.Site != ""
	if i := slices.IndexFunc(members, func(m command.Member) bool { return m.Name == w.Name }); i >= 0 && !w.Trusted && !k.OfEdge {
		k.Site = members[i].Site
	}
	if err = cmp.Or(err, membersErr); err != nil || (!w.Trusted && !siterules.IsSiteName(k.Site)) {
		return nil, err
	}

	labels, err := command.ReadLabels(v, k.Site)
	changed := false
	for _, r := range lost {
		var p command.SitePolicy
		valid := json.Unmarshal(w.Records.Values[r.Setting], &p) == nil && r.Setting == command.SettingsOfSitePolicies+p.Site && p.Validate() == nil
		if !valid || (k.OfEdge && !siterules.SelectsSite(p.Site, k.Site, labels)) {
			continue
		}
		_, at, readErr := v.Setting(r.Setting)
		err = cmp.Or(err, readErr)
		if at <= w.Revision && (earlier || k.Policies.Named(p.Site) == nil) {
			k.Policies, changed = k.Policies.With(p.Site, &p), true
		}
	}
	if !changed || err != nil {
		return nil, err
	}

	current, policiesErr := command.ReadSitePolicies(v)
	sites, sitesErr := edgeinfo.RemoteSites(v)
	err = cmp.Or(policiesErr, sitesErr)
	k = k.Inherited(current, sites, func(name string) bool {
		name = command.SettingsOfSitePolicies + name
		_, at, readErr := v.Setting(name)
		err = cmp.Or(err, readErr)
		inReportedRange := w.Records.After < name && name <= w.Records.Through
		return w.Records.Versions[name].Digest == 0 && (k.OfEdge || at > w.Revision || inReportedRange)
	})

	if put := k.Put(); len(put.Value) <= maxKeptPolicies {
		return []command.SettingChange{put}, err
	}
	return nil, err
}

// lostDeletions returns the changes that delete the tokens which a trusted witness once had and now lacks.
func (rb *Detector) lostDeletions(v command.View, w command.Witness, lost []command.LostRecord) ([]command.SettingChange, error) {
	var hashes []string
	for _, r := range lost {
		if hash, ok := strings.CutPrefix(r.Setting, command.SettingsOfSecrets); ok && w.Records.Versions[r.Setting].Digest == 0 {
			hashes = append(hashes, hash)
		}
	}
	if !w.Trusted || hashes == nil || rb.Cfg.RepeatDeletions == nil {
		return nil, nil
	}
	return rb.Cfg.RepeatDeletions(v, hashes, w.Common)
}

// enforce repeats the lost changes for which w is trusted enough. The caller must hold witnesses.Turn.
func (rb *Detector) enforce(w command.Witness, lost []command.LostRecord) error {
	if len(lost) == 0 || w.Revision >= rb.state.LastJump() {
		return nil
	}
	v, err := rb.state.View()
	if err != nil {
		return err
	}
	policies, err := keepPolicies(v, w, lost)
	deletions, deletionsErr := rb.lostDeletions(v, w, lost)
	lockouts, lockoutsErr := rb.lostLockouts(v, w, lost)
	v.Close()
	if err = cmp.Or(err, deletionsErr, lockoutsErr); err != nil {
		return err
	}
	if changes := slices.Concat(policies, deletions); len(changes) > 0 {
		if err = request.CommitIfUnchanged(rb.Ctx, rb.writes, changes...); err == nil {
			rb.Log.Warn("enforced lost security changes", "witness", w.Name, "kept-policies", policies != nil, "deleted-tokens", deletions != nil)
		}
	}
	if w.Trusted && json.Unmarshal(w.Records.Values[command.SettingRequiredJournals], &w.Required) == nil {
		err = cmp.Or(err, rb.RestoreRequirements(w))
	}
	for _, r := range lockouts {
		_, lockErr := rb.lockouts.AskAdmission(rb.Ctx, r)
		err = cmp.Or(err, lockErr)
	}
	return err
}

package lostwrites

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/holdfast-db/holdfast/node/internal/request"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// keepRestrictions records the restrictions that w enforces and the cluster has lost. See command.SettingsOfKept.
func (rb *Detector) keepRestrictions(w command.Witness) error {
	if !w.Restrictions.Mode.Enforces() && !w.Restrictions.Limited {
		return nil
	}
	v, err := rb.state.View()
	if err != nil {
		return err
	}
	since := min(w.Revision, v.Revision()) + 1 // a choice from here on is certainly later than the lost one
	mode, modeErr := lostMode(v, w, since)
	keys, keysErr := lostSubset(v, w, since)
	raised, raisedErr := raiseMode(v, w, since)
	v.Close()
	if err := cmp.Or(modeErr, keysErr, raisedErr); err != nil || (mode == nil && keys == nil && raised == nil) {
		return err
	}
	if raised != nil {
		rb.Log.Warn("the cluster had lost a stricter ACL mode, and enforces it again", "witness", w.Name, "mode", w.Restrictions.Mode)
		return request.CommitIfUnchanged(rb.Ctx, rb.writes, raised...)
	}
	if mode != nil {
		rb.Log.Error("the cluster has lost a stricter ACL mode, which only its witnesses keep",
			"witness", w.Name, "mode", w.Restrictions.Mode, "remedy", command.LostModeRemedy)
	}
	if keys != nil {
		rb.Log.Error("the cluster has lost a narrower site policy, whose prefixes the site's edges keep", "site", w.Site, "remedy", command.LostSubsetRemedy)
	}
	return rb.gate.SubmitOwn(&command.SettingsChange{Changes: slices.Concat(mode, keys)})
}

// isFormerVoter reports whether w may be a voter that a promotion has removed, and that will return as a learner.
// No member record confirms its name, so the number of kept modes is limited.
func isFormerVoter(v command.View, w command.Witness) bool {
	kept := 0
	err := v.Settings(command.SettingsOfKeptModes, "", func(command.Setting) bool { kept++; return kept < maxFenced })
	return err == nil && kept < maxFenced && isFenced(v, w) && len(w.Name) <= 128
}

// lostMode returns the change that keeps the ACL mode of w, unless an operator has set one at or after since.
func lostMode(v command.View, w command.Witness, since uint64) ([]command.SettingChange, error) {
	name := keptrules.KeptModeOfEdges(w.Site)
	if w.Site == "" {
		members, err := v.Members()
		if !isFormerVoter(v, w) && !slices.ContainsFunc(members, func(m command.Member) bool { return m.Name == w.Name && !m.Role.MayVote() }) {
			return nil, err
		}
		name = keptrules.KeptModeOfLearner(w.Name)
	}
	current, _, err := command.ReadACLSetting(v)
	kept, keptErr := command.ReadKeptMode(v, name, current)
	if err = cmp.Or(err, keptErr); err != nil || current.ChosenAt >= since || !w.Restrictions.StricterMode(current.Mode.AtLeast(kept)) {
		return nil, err
	}
	return []command.SettingChange{{Name: name, Value: bytesutil.MustJSON(command.KeptMode{Mode: w.Restrictions.Mode, Since: since})}}, nil
}

// lostSubset returns the change that keeps the subset of the edge w, with the prefixes granted at or after since.
func lostSubset(v command.View, w command.Witness, since uint64) ([]command.SettingChange, error) {
	if !siterules.IsSiteName(w.Site) || w.Site == v.Cluster().HomeSite || len(w.Restrictions.Keys) > siterules.MaxSubsetPrefixes {
		return nil, nil
	}
	policies, err := command.ReadSitePolicies(v)
	labels, labelsErr := command.ReadLabels(v, w.Site)
	policy := policies.Select(w.Site, labels)
	keys, keysErr := command.WithKeptSubset(v, w.Site, policy.Subset(w.Site))
	granted, grantedErr := keptrules.GrantedSince(v, w.Site, policy, since)
	w.Restrictions.Keys = append(granted, w.Restrictions.Keys...)
	if err = cmp.Or(err, labelsErr, keysErr, grantedErr); err != nil || !w.Restrictions.Withholds(keys) {
		return nil, err
	}
	keys = keys.Intersect(keyrecord.NewSubset(w.Restrictions.Keys...))
	return []command.SettingChange{{Name: command.SettingsOfKeptSubsets + w.Site, Value: bytesutil.MustJSON(keys)}}, nil
}

// settingRequirementsSource holds the revision of the witness from which the requirements of journals were last
// restored. It is written together with them, which tells that write apart from an operator's.
const settingRequirementsSource = command.SettingsOfBackups + "restored-from"

// RestoreRequirements repeats the requirements of journals that were set in the lost writes of w and are no weaker,
// unless an operator has changed any since. Clients could not notice that their writes no longer wait.
func (rb *Detector) RestoreRequirements(w command.Witness) error {
	v, err := rb.state.View()
	if err != nil {
		return err
	}
	_, lost := rb.divergence(v, w)
	all, at, err := command.ReadJournalRequirements(v)
	chosenAt := at
	source, restoredAt, sourceErr := v.Setting(settingRequirementsSource)
	if restoredAt == at {
		chosenAt, _ = binary.Uvarint(source)
	}
	v.Close()
	if err = cmp.Or(err, sourceErr); err != nil || !lost || chosenAt > w.Revision {
		return err
	}
	needed := func(r command.JournalRequirement) int {
		_, need := command.ParseJournaled(r.Journaled)
		return need
	}
	var restored []string
	for _, r := range slices.DeleteFunc(slices.Clone(w.Required), func(r command.JournalRequirement) bool { return r.Validate() != nil }) {
		i, exists := slices.BinarySearchFunc(all, r, func(a, b command.JournalRequirement) int { return cmp.Compare(a.Prefix, b.Prefix) })
		if exists && r != all[i] && needed(r) >= needed(all[i]) {
			all[i], restored = r, append(restored, r.Prefix)
		} else if !exists && len(all) < command.MaxJournalRequirements {
			all, restored = slices.Insert(all, i, r), append(restored, r.Prefix)
		}
	}
	if restored == nil {
		return nil
	}
	err = request.CommitIfUnchanged(rb.Ctx, rb.writes,
		command.SettingChange{Name: command.SettingRequiredJournals, Value: bytesutil.MustJSON(all), CAS: true, Index: at},
		command.SettingChange{Name: settingRequirementsSource, Value: binary.AppendUvarint(nil, w.Revision)})
	if err == nil {
		rb.Log.Warn("the cluster had lost requirements of journals, and enforces them again", "witness", w.Name, "prefixes", restored)
	}
	return err
}

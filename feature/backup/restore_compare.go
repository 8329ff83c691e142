package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
)

// SettingChange describes how a full restore changes a token, policy, role or other setting.
type SettingChange struct {
	Action, Kind, Name string
}

// CompareSettings lists the differences between the settings in two snapshot files, as a restore of the second would apply
// them. It compares all restorable settings, so that none can change unannounced.
func CompareSettings(current, restored io.Reader) ([]SettingChange, error) {
	before, err := ReadSource(current)
	if err != nil {
		return nil, err
	}
	after, err := ReadSource(restored)
	if err != nil {
		return nil, err
	}

	now, then := before.Settings, after.Settings
	delete(now, command.SettingACLMode) // a restore never lowers it
	delete(then, command.SettingACLMode)
	isACL := func(name string) bool { return strings.HasPrefix(name, command.SettingsOfTokens) }
	if !then.HasAny(command.SettingsOfTokens) { // a file without tokens keeps the current ones
		maps.DeleteFunc(now, func(name, _ string) bool { return isACL(name) })
	}

	added, err := restore.AddedSiteSettings(now, then)
	if err != nil {
		return nil, err
	}
	changes := []SettingChange{}
	for _, name := range added {
		if then[name] != "" { // an empty value is a policy that was removed
			changes = append(changes, describeSiteSetting(name))
		}
	}

	isOfSites := func(name, _ string) bool { return strings.HasPrefix(name, command.SettingsOfSites) }
	maps.DeleteFunc(now, isOfSites)
	maps.DeleteFunc(then, isOfSites)

	both := maps.Clone(now)
	maps.Copy(both, then)
	for name, value := range both {
		change := SettingChange{"revert", "setting", name}
		switch {
		case now[name] == then[name]:
			continue
		case now[name] == "":
			change.Action = "create"
		case then[name] == "":
			change.Action = "delete"
		}

		listed := true
		if isACL(name) {
			change.Kind, change.Name, listed = acl.Describe(name, []byte(value))
		}
		if listed {
			changes = append(changes, change)
		}
	}

	slices.SortFunc(changes, func(a, b SettingChange) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return changes, nil
}

// describeSiteSetting returns the change that adds a lockout, a join token record, a site policy, labels or an edge.
func describeSiteSetting(name string) SettingChange {
	for prefix, kind := range map[string]string{
		command.SettingsOfLockouts: "lockout", command.SettingsOfJoinTokens: "join token record", command.SettingsOfSitePolicies: "site policy",
		command.SettingsOfEdges: "edge record", command.SettingsOfSiteLabels: "site labels",
	} {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			return SettingChange{"create", kind, rest}
		}
	}
	return SettingChange{"create", "setting", name}
}

// LaterRestrictions returns the effects of rebuilding a cluster from the point p instead of the newest state of r.
func LaterRestrictions(ctx context.Context, r *journal.Reader, p journal.Point) (plan command.Plan, err error) {
	newest, incomplete := r.Newest()
	if newest.Span == nil {
		return plan, incomplete
	}
	restored, err := settingsAt(ctx, r, p)
	if err != nil {
		return plan, err
	}
	latest, err := settingsAt(ctx, r, newest)
	if err != nil {
		incomplete = err
	} else {
		plan.Add(revocationEffects(latest.RestrictionsSince(restored))...)
		plan.Add(laterRequirements(restored, latest)...)
	}
	if incomplete != nil &&
		(latest.HasAny(command.SettingsOfSecrets) || restored.HasAny(command.SettingsOfSecrets) || len(restore.SitePoliciesIn(restored)) > 0) {
		plan.Add(command.Effect{
			Kind:    command.EffectExpose,
			Summary: "the restore may bring back revoked access, because the later changes cannot be read: " + incomplete.Error(),
		})
	}
	return plan, context.Cause(ctx)
}

func laterRequirements(restored, latest SettingValues) (effects []command.Effect) {
	var before, after []command.JournalRequirement // a missing setting requires nothing
	_ = json.Unmarshal([]byte(restored[command.SettingRequiredJournals]), &before)
	_ = json.Unmarshal([]byte(latest[command.SettingRequiredJournals]), &after)
	for _, r := range after {
		if !slices.ContainsFunc(before, func(o command.JournalRequirement) bool { return o.Prefix == r.Prefix && o.Journaled == r.Journaled }) {
			summary := fmt.Sprintf(
				"a requirement was set after the restored point in time, so a rebuilt cluster lacks it until you run holdfast backup require %q --journaled %s",
				r.Prefix, r.Journaled)
			effects = append(effects, command.Effect{Kind: command.EffectWeakenBackup, Summary: summary})
		}
	}
	return effects
}

// settingsAt returns the restorable settings and the required journals at p.
func settingsAt(ctx context.Context, r *journal.Reader, p journal.Point) (s SettingValues, err error) {
	err = r.RetryWithoutCorruptFiles(func() error {
		s = SettingValues{}
		_, err := r.Replay(ctx, p, p.Revision, nil, func(c *command.Change) error {
			s.Apply(c)
			if c.Record.Key == store.SpaceSettings+command.SettingRequiredJournals {
				s[command.SettingRequiredJournals] = string(c.Record.Value)
			}
			return nil
		})
		return err
	})
	return s, err
}

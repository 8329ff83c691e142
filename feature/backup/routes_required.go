package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// maxRequirementAttempts is how often a change is tried if it conflicts with another.
const maxRequirementAttempts = 5

// putJournalRequirement serves PUT /v1/backup/required/PREFIX.
func (a *api) putJournalRequirement(x *http.Exchange) error {
	var body struct{ Journaled, Wait string }
	_, badCAS := x.Query.Number(http.ParamCAS)
	if err := cmp.Or(badCAS, http.CheckKey(x.PathArg()), x.DecodeSetting("Requirement", http.DecodeStrictly, &body)); err != nil {
		return err
	}
	r := command.JournalRequirement{Prefix: x.PathArg(), Journaled: body.Journaled, Wait: cmp.Or(body.Wait, command.DefaultJournalWait.String())}
	if err := r.Validate(); err != nil {
		return http.BadRequest("Invalid requirement: " + err.Error()).Advise("see holdfast backup require --help")
	}
	names, need := command.ParseJournaled(r.Journaled)
	info, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		return command.KnowsJournals(v, names)
	})
	if err != nil {
		return err
	}
	if have := x.AwaitJournals(names, need, info.Revision, r.Timeout()); len(have) < need {
		return http.BadRequest(fmt.Sprintf("Invalid requirement: %s did not confirm the latest revision within %s, so every write would fail",
			r.Journaled, r.Wait)).
			Advise("check the journals with holdfast backup journals")
	}
	return changeJournalRequirement(x, r.Prefix, &r)
}

// deleteJournalRequirement serves DELETE /v1/backup/required/PREFIX.
func (a *api) deleteJournalRequirement(x *http.Exchange) error {
	return changeJournalRequirement(x, x.PathArg(), nil)
}

// changeJournalRequirement sets the requirement of a prefix, or removes it if r is nil.
func changeJournalRequirement(x *http.Exchange, prefix string, r *command.JournalRequirement) error {
	if err := x.Review(func(*command.Plan) error { return nil }); err != nil { // The request states all that it does.
		return err
	}

	_, err := x.ChangeSettings(x.Store, maxRequirementAttempts, func(v command.View) (*command.SettingsChange, error) {
		all, revision, err := command.ReadJournalRequirements(v)
		i, exists := slices.BinarySearchFunc(all, prefix, func(r command.JournalRequirement, prefix string) int { return strings.Compare(r.Prefix, prefix) })
		switch err = cmp.Or(err, x.CheckCAS(revision)); {
		case err != nil:
			return nil, err
		case r == nil && !exists:
			return nil, http.Reworded(command.ErrKeyNotFound, "That prefix requires no journal").Advise("list the prefixes with holdfast backup status")
		case r == nil:
			all = slices.Delete(all, i, i+1)
		case exists:
			all[i] = *r
		case len(all) >= command.MaxJournalRequirements:
			return nil, http.BadRequest(fmt.Sprintf("Invalid requirement: the cluster has %d, which is the limit", len(all))).
				Advise("replace several of them by a shorter prefix")
		default:
			all = slices.Insert(all, i, *r)
		}

		change := command.SettingChange{Name: command.SettingRequiredJournals, Value: bytesutil.MustJSON(all), CAS: true, Index: revision}
		return &command.SettingsChange{Changes: []command.SettingChange{change}}, nil
	})
	if err != nil {
		return err
	}

	x.LogAction("changed the journals that a prefix requires", "prefix", prefix, "now", cmp.Or(r, &command.JournalRequirement{Journaled: "none"}).Journaled)
	return x.ReplyValue(true)
}

// checkNotRequired rejects the removal of a journal for which writes wait.
func checkNotRequired(x *http.Exchange, journal string) error {
	_, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		all, _, err := command.ReadJournalRequirements(v)
		for _, r := range all {
			if names, _ := command.ParseJournaled(r.Journaled); slices.Contains(names, journal) {
				return http.BadRequest(fmt.Sprintf("Writes under %q wait for the journal %q, and could fail without it", r.Prefix, journal)).
					Advise("first change that with holdfast backup require, or remove it with --remove")
			}
		}
		return err
	})
	return err
}

// postJournaled serves POST /v1/journaled/PREFIX.
func (a *api) postJournaled(x *http.Exchange) error {
	if err := http.CheckKey(x.PathArg()); err != nil {
		return err
	}
	if err := x.Need(acl.Read, acl.Key, x.Root()+x.PathArg()); err != nil {
		return err
	}
	required, err := a.awaitRequired(x, x.PathArg())
	if required && err == nil {
		x.Writer.Header().Set("X-Holdfast-Journaled", "required")
	}
	return x.ReplyOrFail(true, err)
}

// awaitRequired waits until the journals that are required for keys under prefix have the revision in the parameter
// index, or else the current one. It reports whether there are any such journals.
func (a *api) awaitRequired(x *http.Exchange, prefix string) (required bool, err error) {
	revision, err := x.Query.Number(http.ParamIndex)
	mayRequire := true
	if err == nil && revision == 0 { // Only this read needs the node to have caught up.
		_, err = a.server.Unguarded().Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
			all, _, err := command.ReadJournalRequirements(v)
			revision, mayRequire = v.Revision(), len(all) > 0 || a.server.IsEdge()
			return err
		})
	}
	if err != nil || !mayRequire {
		return false, err
	}
	res, err := x.Store.Propose(x.Context(), command.JournalBarrier(prefix, revision))
	return res.NeedsJournal, cmp.Or(err, res.Err)
}

package http

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// putJournalRequirement serves PUT /v1/backup/required/PREFIX.
func (s *Server) putJournalRequirement(x *exchange) error {
	var body struct{ Journaled, Wait string }
	_, badCAS := x.q.number(paramCAS)
	if err := cmp.Or(badCAS, checkKey(x.pathArg()), x.decodeSetting("Requirement", decodeStrictly, &body)); err != nil {
		return err
	}
	r := command.JournalRequirement{Prefix: x.pathArg(), Journaled: body.Journaled, Wait: cmp.Or(body.Wait, command.DefaultJournalWait.String())}
	if err := r.Validate(); err != nil {
		return badRequest("Invalid requirement: " + err.Error()).advise("see holdfast backup require --help")
	}
	names, need := command.ParseJournaled(r.Journaled)
	info, err := x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		return cmp.Or(checkSupport(v, command.LevelFleets, "required journals"), command.KnowsJournals(v, names))
	})
	if err != nil {
		return err
	}
	if have := x.awaitJournals(awaitedJournals{names, need, r.Timeout()}, info.Revision); len(have) < need {
		return badRequest(fmt.Sprintf("Invalid requirement: %s did not confirm the latest revision within %s, so every write would fail", r.Journaled, r.Wait)).
			advise("check the journals with holdfast backup journals")
	}
	return x.changeJournalRequirement(r.Prefix, &r)
}

// deleteJournalRequirement serves DELETE /v1/backup/required/PREFIX.
func (s *Server) deleteJournalRequirement(x *exchange) error {
	return x.changeJournalRequirement(x.pathArg(), nil)
}

// changeJournalRequirement sets the requirement of a prefix, or removes it if r is nil.
func (x *exchange) changeJournalRequirement(prefix string, r *command.JournalRequirement) error {
	if err := x.review(func(p *command.Plan) error {
		_, err := x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
			all, _, err := command.ReadJournalRequirements(v)
			for _, old := range all {
				if old.Prefix == prefix && (r == nil || !impliesJournals(r.Journaled, old.Journaled)) {
					p.Add(command.Effect{Kind: command.EffectWeakenBackup, Summary: fmt.Sprintf("writes under %q no longer wait for %s", prefix, old.Journaled)})
				}
			}
			return err
		})
		return err
	}); err != nil {
		return err
	}
	_, err := x.changeSettings(x.store, maxACLAttempts, func(v command.View) (*command.SettingsChange, error) {
		all, revision, err := command.ReadJournalRequirements(v)
		i, exists := slices.BinarySearchFunc(all, prefix, func(r command.JournalRequirement, prefix string) int { return strings.Compare(r.Prefix, prefix) })
		switch err = cmp.Or(err, x.checkCAS(revision)); {
		case err != nil:
			return nil, err
		case r == nil && !exists:
			return nil, reworded(command.ErrKeyNotFound, "That prefix requires no journal").advise("list the prefixes with holdfast backup status")
		case r == nil:
			all = slices.Delete(all, i, i+1)
		case exists:
			all[i] = *r
		case len(all) >= command.MaxJournalRequirements:
			return nil, badRequest(fmt.Sprintf("Invalid requirement: the cluster has %d, which is the limit", len(all))).advise("replace several of them by a shorter prefix")
		default:
			all = slices.Insert(all, i, *r)
		}
		change := command.SettingChange{Name: command.SettingRequiredJournals, Value: bytesutil.MustJSON(all), CAS: true, Index: revision}
		return &command.SettingsChange{Changes: []command.SettingChange{change}}, nil
	})
	if err != nil {
		return err
	}
	x.logAction("changed the journals that a prefix requires", "prefix", prefix, "now", cmp.Or(r, &command.JournalRequirement{Journaled: "none"}).Journaled)
	return x.replyValue(true)
}

// impliesJournals reports whether every write that satisfies the list of journals next also satisfies old.
func impliesJournals(next, old string) bool {
	names, need := command.ParseJournaled(next)
	oldNames, oldNeed := command.ParseJournaled(old)
	added := slices.DeleteFunc(names, func(name string) bool { return slices.Contains(oldNames, name) })
	return need-len(added) >= oldNeed
}

// checkNotRequired rejects the removal of a journal for which writes wait.
func (x *exchange) checkNotRequired(journal string) error {
	_, err := x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		all, _, err := command.ReadJournalRequirements(v)
		for _, r := range all {
			if names, _ := command.ParseJournaled(r.Journaled); slices.Contains(names, journal) {
				return badRequest(fmt.Sprintf("Writes under %q wait for the journal %q, and could fail without it", r.Prefix, journal)).
					advise("first change that with holdfast backup require, or remove it with --remove")
			}
		}
		return err
	})
	return err
}

// postJournaled serves POST /v1/journaled/PREFIX.
func (s *Server) postJournaled(x *exchange) error {
	if err := checkKey(x.pathArg()); err != nil {
		return err
	}
	if g := x.guard; g != nil {
		if err := g.Need(acl.Read, acl.Key, g.Identity().Root+x.pathArg()); err != nil {
			return err
		}
	}
	required, err := x.awaitRequired(x.pathArg())
	if required && err == nil {
		x.w.Header().Set("X-Holdfast-Journaled", "required")
	}
	return x.replyOrFail(true, err)
}

// awaitRequired waits until the journals that are required for keys under prefix have the current revision, and
// reports whether there are any.
func (x *exchange) awaitRequired(prefix string) (required bool, err error) {
	var barrier command.Command
	_, err = x.s.unguarded.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		all, _, err := command.ReadJournalRequirements(v)
		members, membersErr := v.Members()
		onEdge := x.s.notOnEdge("reading the requirements") != nil
		if len(all) > 0 || onEdge && command.AllSupport(members, command.LevelFleets) {
			barrier = command.JournalBarrier(prefix, v.Revision())
		}
		return cmp.Or(err, membersErr)
	})
	if err != nil || barrier == nil {
		return false, err
	}
	res, err := x.store.Propose(x.r.Context(), barrier)
	return res.NeedsJournal, cmp.Or(err, res.Err)
}

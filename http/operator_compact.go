package http

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// postCompact serves POST /v1/operator/compact. It drops the history before a revision, and waits until all sites have done so.
func (s *Server) postCompact(x *Exchange) error {
	revision, badRevision := x.Query.PositiveNumber(ParamRev)
	wait, badWait := x.siteWait()
	if err := cmp.Or(badRevision, badWait); err != nil {
		return err
	}
	info, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	switch {
	case err != nil:
		return err
	case revision > info.Revision:
		return BadRequest(fmt.Sprintf("Invalid rev: the cluster is only at revision %d", info.Revision)).Advise("omit it to compact all history")
	}
	revision = max(cmp.Or(revision, info.Revision), info.Oldest)
	if err := x.Review(func(p *command.Plan) error { return x.findHistoryUsers(p, revision, wait) }); err != nil {
		return err
	}

	if _, err := x.Propose(&command.Compact{Revision: revision}); err != nil {
		return err
	}
	x.NoteChange("oldest revision", info.Oldest, revision)
	res, err := x.Propose(&command.SettingPut{Name: command.SettingCompacted, Value: strconv.AppendUint(nil, revision, 10)})
	if err != nil {
		return err
	}
	pending, err := x.sitesBehind(res.Revision, wait)
	return x.ReplyOrFail(command.Compaction{Oldest: revision, PendingSites: OrNone(pending)}, err)
}

// findHistoryUsers adds an effect for the journals and sites that still need the history before revision. Those that
// work are always slightly behind, so it waits for them first.
func (x *Exchange) findHistoryUsers(p *command.Plan, revision uint64, wait time.Duration) error {
	sites, err := x.sitesBehind(revision, wait)
	for _, site := range sites {
		p.Note(command.EffectResync, "sites have not received that history, so they must synchronize all keys, and their watchers must start again", site)
	}
	if err != nil || x.s.backup == nil {
		return err
	}

	journals, err := x.s.backup.Journals(x.Context())
	var behind []string
	for _, j := range journals {
		if j.Durable.Revision < revision {
			behind = append(behind, j.Name)
		}
	}
	caughtUp := x.AwaitJournals(behind, len(behind), revision, wait)
	for _, name := range behind {
		if !slices.Contains(caughtUp, name) {
			p.Note(command.EffectWeakenBackup, "journals have not stored that history, so they will have a gap", name)
		}
	}
	return err
}

// sitesBehind waits until all sites have a revision, and returns those that still lack it after the wait.
func (x *Exchange) sitesBehind(revision uint64, wait time.Duration) ([]string, error) {
	progress, err := x.s.awaitSites(x.Context(), siteSet{AllSites}, revision, wait)
	if progress.byNode == nil {
		return nil, err
	}
	return progress.behind(revision), nil
}

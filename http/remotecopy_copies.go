package http

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// getCopies serves GET /v1/copies/PREFIX. It lets a client that may not list jobs check a copy against the earlier ones.
func (s *Server) getCopies(x *exchange) error {
	prefix := x.root() + x.pathArg()
	if x.guard != nil {
		if err := x.guard.Need(acl.Read, acl.Key, prefix); err != nil {
			return err
		}
	}
	if s.cfg.Jobs == nil {
		return s.noRoute(x)
	}
	current, err := s.cfg.Jobs.List(x.r.Context())
	ended, endedErr := s.cfg.Jobs.Ended(x.r.Context())
	history := command.CopyHistory{Jobs: []command.Job{}}
	recoveryErr := x.readRecovered(func(v recoveredView) error {
		history.Recovered = v.Revision() >= command.MinJump
		history.RecoveredIndex, history.RecoveredAt = v.LastRecovery()
		return nil
	})
	for _, j := range slices.Concat(current, ended) {
		if narrowed, ok := x.narrowJob(j, prefix); ok {
			history.Jobs = append(history.Jobs, narrowed)
		}
	}
	return x.replyOrFail(history, cmp.Or(err, endedErr, recoveryErr))
}

// narrowJob returns the part of j that concerns prefix, relative to the client's root, if there is one.
func (x *exchange) narrowJob(j command.Job, prefix string) (command.Job, bool) {
	stores := append([]command.Endpoint{j.From}, j.To...)
	i := slices.IndexFunc(stores, func(e command.Endpoint) bool {
		return e.Local() && command.Scope{Prefix: e.Prefix}.Overlaps(command.Scope{Prefix: prefix})
	})
	if i < 0 || j.Kind == command.JobCompare {
		return j, false
	}
	base := stores[i].Prefix
	rest := prefix[min(len(base), len(prefix)):]
	visible := func(names []string) (kept []string) {
		for _, name := range names {
			if strings.HasPrefix(name, rest) && x.mayRead(base+name) {
				kept = append(kept, name[len(rest):])
			} else if strings.HasPrefix(rest, name) {
				kept = append(kept, "")
			}
		}
		return kept
	}
	for k, e := range stores {
		stores[k] = command.Endpoint{System: e.System, Prefix: e.Prefix + rest}
		if relative, inside := strings.CutPrefix(stores[k].Prefix, x.root()); !e.Local() {
			stores[k].Addresses = []string{hidden}
		} else if inside && x.mayRead(stores[k].Prefix) {
			stores[k].Prefix = relative
		} else {
			stores[k].Prefix = hidden
		}
	}
	spec := command.JobSpec{
		ID: j.ID, Kind: j.Kind, Mode: j.Mode, From: stores[0], To: stores[1:], Except: visible(j.Except), Keys: visible(j.Keys),
		FirstRevision: j.FirstRevision,
	}
	narrowed := command.Job{JobSpec: spec, Created: j.Created, Clusters: j.Clusters, Ended: j.Ended, JobProgress: command.JobProgress{State: j.State}}
	return narrowed, x.mayRead(base+rest) && (len(j.Keys) == 0 || len(spec.Keys) > 0)
}

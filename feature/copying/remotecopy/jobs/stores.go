package jobs

import (
	"context"
	"slices"

	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/foreign"
)

// task is a remotecopy.Task together with the functions that close its stores.
type task struct {
	remotecopy.Task
	closers []func()
}

func (t *task) close() {
	for _, release := range slices.Backward(t.closers) {
		release()
	}
}

// open creates the stores of a job. It does not connect to them.
func (m *Manager) open(ctx context.Context, r *record, tally *remotecopy.Counter) (*task, error) {
	credentials, err := m.keys.open(ctx, r)
	if err != nil {
		return nil, err
	}
	return m.openWith(r, credentials, tally)
}

// unmatchedExcepts returns the excluded prefixes of a job under which none of its stores has a key.
func (m *Manager) unmatchedExcepts(ctx context.Context, r *record, credentials []command.Credentials) []string {
	return slices.DeleteFunc(slices.Clone(r.Spec.Except), func(except string) bool {
		probe := &record{Author: r.Author, Spec: command.JobSpec{From: r.Spec.From, To: slices.Clone(r.Spec.To)}}
		for _, e := range endpoints(&probe.Spec) {
			e.Prefix += except
		}
		t, err := m.openWith(probe, credentials, &remotecopy.Counter{})
		if err != nil {
			return true
		}
		defer t.close()
		used := func(s remotecopy.Store) bool { return !remotecopy.IsUnused(ctx, s) }
		return used(t.From) || slices.ContainsFunc(t.To, used)
	})
}

// openWith is like open, given the credentials of each endpoint.
func (m *Manager) openWith(r *record, credentials []command.Credentials, tally *remotecopy.Counter) (*task, error) {
	t, author, ownLimit := &task{Spec: r.Spec, Counter: tally, Known: r.Stores}, r.Author, remotecopy.NewLimit(r.Spec.Rate)
	author.Reason, author.Purpose = r.Spec.WriteReason(), r.Spec.WritePurpose()
	var stores []remotecopy.Store
	for i, e := range endpoints(&r.Spec) {
		e, scope := *e, command.Scope{Prefix: e.Prefix, Except: r.Spec.Except}
		if e.Local() {
			call := m.Server(author).Serve
			if i > 0 && r.Spec.From.Local() { // both sides are local, so no connection applies the rate limit
				call = remotecopy.Throttle(call, ownLimit)
			}
			stores = append(stores, &remotecopy.Cluster{Scope: scope, Call: call})
			continue
		}
		e.Credentials = credentials[i]
		link, err := remotecopy.NewLink(e, remotecopy.Network{
			Dial:    m.Dial,
			Limits:  slices.Concat(ownLimit, m.wanLimit(&e)),
			Count:   tally.Wire,
			Reason:  author.Reason,
			Purpose: author.Purpose,
		})
		if err != nil {
			return nil, err
		}
		t.closers = append(t.closers, link.Close)
		if e.System == "" {
			stores = append(stores, &remotecopy.Cluster{Scope: scope, Call: link.Call})
			continue
		}
		store, err := foreign.Open(link, foreign.Names{Scope: scope, Under: local(&r.Spec).Prefix}, m.Dir)
		if err != nil {
			return nil, err
		}
		stores, t.closers = append(stores, store), append(t.closers, store.Close)
	}
	t.From, t.To = stores[0], stores[1:]
	return t, nil
}

// local returns the job's endpoint in this cluster: the source if it is local, and otherwise the
// only target.
func local(s *command.JobSpec) *command.Endpoint {
	if s.From.Local() {
		return &s.From
	}
	return &s.To[0]
}

// maxWANLimits is the maximum number of stores whose rate limiters are kept. A full table is
// emptied. Running jobs then keep their limiters, but do not share them with later jobs.
const maxWANLimits = 4096

// wanLimit returns the rate limiters that all jobs on this node share for traffic with the store at
// e.
func (m *Manager) wanLimit(e *command.Endpoint) []*rate.Limiter {
	m.mu.Lock()
	defer m.mu.Unlock()
	store := slices.Min(e.Addresses)
	if m.wan[store] == nil && m.WANRate > 0 {
		if len(m.wan) == maxWANLimits {
			clear(m.wan)
		}
		m.wan[store] = remotecopy.NewLimit(m.WANRate)
	}
	return m.wan[store]
}

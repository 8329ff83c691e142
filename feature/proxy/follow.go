package proxy

import (
	"context"
	nethttp "net/http"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
)

// followLine takes a program's copy of a prefix from one revision to a later one.
type followLine struct {
	Index uint64
	// Changes has nil for a key that was deleted.
	Changes map[string]*entry
	// FreshAsOf is the Unix time of sending minus Staleness, or 0 if that is unknown. Both are in milliseconds.
	Staleness, FreshAsOf int64
	// Error says why the proxy cannot update the keys.
	Error string `json:",omitempty"`
}

// entry is a key's record, with the names that a node uses.
type entry struct {
	Value                                      []byte
	Flags, CreateIndex, ModifyIndex, LockIndex uint64
	Session                                    string `json:",omitempty"`
}

// follow serves GET /v1/proxy/follow/PREFIX from a cache of its own.
func follow(w nethttp.ResponseWriter, r *nethttp.Request, c *client.Client, prefix string) error {
	q, err := parameters(r, "partial")
	if err != nil {
		return err
	}
	// A cache would retry its first load for ever. OnError cancels only that load.
	loading, giveUp := context.WithCancelCause(r.Context())
	defer giveUp(nil)
	cache, err := c.Cache(loading, prefix, client.CacheOptions{Partial: relay.IsOn(q, "partial"), OnError: giveUp})
	if err != nil && loading.Err() != nil {
		return context.Cause(loading)
	} else if err != nil {
		return err
	}
	defer cache.Close()

	var sent *client.CacheView
	for r.Context().Err() == nil {
		view, failure := cache.View(), cache.Err()
		if sendLine(w, describe(view, sent, failure)) != nil || client.IsRejected(failure) {
			break
		}
		sent = view
		select {
		case <-view.Changed():
		case <-time.After(lineInterval):
		case <-r.Context().Done():
		}
	}
	return nil
}

// describe returns the line that follows the view sent, which is nil for the first line.
func describe(view, sent *client.CacheView, failure error) followLine {
	now := time.Now()
	age, known := view.Age()
	line := followLine{Index: view.Revision(), Changes: map[string]*entry{}, Staleness: now.UnixMilli()}
	if known {
		line.FreshAsOf = now.Add(-age).UnixMilli()
		line.Staleness = (age + time.Millisecond - 1).Milliseconds()
	}
	if failure != nil {
		line.Error = failure.Error()
	}
	for key, r := range view.Since(sent) {
		line.Changes[key] = nil
		if r != nil {
			line.Changes[key] = &entry{r.Value, r.Flags, r.CreateRevision, r.ModifyRevision, r.LockIndex, r.Session}
		}
	}
	return line
}

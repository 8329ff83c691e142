package client

import (
	"context"
	"encoding/json"
	"math"
)

// Search describes the keys that [Client.Search] finds.
type Search struct {
	// Text is searched in the values, and in the names without the prefix.
	Text string
	// Match is "text" to ignore case, which is the default, "case" to respect it, or "regexp" for a regular expression.
	Match string
	// In is "keys" or "values" to search only those.
	In string
	// Separator is as for [Client.Keys].
	Separator string
}

// Search returns the keys under prefix whose name or value matches. It takes the options of [Client.List]. There is no
// index, so the node reads all keys until it has reached the [Limit].
func (c *Client) Search(ctx context.Context, prefix string, search Search, opts ...ReadOption) (keys []string, meta Meta, err error) {
	path, err := keyPath("/v1/search/", "prefix", prefix)
	if err != nil {
		return nil, meta, err
	}
	r := read(append([]ReadOption{Limit(math.MaxInt)}, opts...)).request(path)
	r.query.SetNonEmpty("q", search.Text)
	r.query.SetNonEmpty("match", search.Match)
	r.query.SetNonEmpty("in", search.In)
	r.query.SetNonEmpty("separator", search.Separator)
	err = c.failover(ctx, r, func(s server) (bool, error) {
		ctx, dog := newWatchdog(ctx, c.timeout+r.wait)
		defer dog.stop()
		res, sent, err := c.send(ctx, s, r, dog)
		if err != nil {
			return sent, dog.cause(err)
		}
		defer func() { _ = res.Body.Close() }()
		keys, meta = nil, parseMeta(s, res.Header)
		for lines := json.NewDecoder(watchedReader{res.Body, dog}); ; {
			var line struct { // a match, or the progress of the search
				Key        string
				Done, More bool
			}
			switch err := lines.Decode(&line); {
			case err != nil:
				return true, dog.cause(unexpectedEOF(err))
			case line.Done:
				meta.More = line.More
				return true, nil
			case line.Key != "":
				keys = append(keys, line.Key)
			}
		}
	})
	if err == nil {
		err = checkOrder(r, meta)
	}
	if err != nil {
		return nil, meta, err
	}
	return keys, meta, nil
}

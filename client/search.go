package client

import (
	"context"
	"encoding/json"
	"io"
	"math"
	"net/http"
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
		return c.receive(ctx, s, r, c.timeout+r.wait, func(res *http.Response, body io.Reader) (err error) {
			meta = parseMeta(s, res.Header)
			keys, meta.More, err = readMatches(body)
			return err
		})
	})
	if err == nil {
		err = checkOrder(r, meta)
	}
	if err != nil {
		return nil, meta, err
	}
	return keys, meta, nil
}

// readMatches returns the keys in the response to a search, and whether its limit has left out any.
func readMatches(body io.Reader) (keys []string, more bool, _ error) {
	for lines := json.NewDecoder(body); ; {
		var line struct { // a match, or the progress of the search
			Key        string
			Done, More bool
		}
		switch err := lines.Decode(&line); {
		case err != nil:
			return nil, false, unexpectedEOF(err)
		case line.Done:
			return keys, line.More, nil
		case line.Key != "":
			keys = append(keys, line.Key)
		}
	}
}

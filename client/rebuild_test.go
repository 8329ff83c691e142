package client

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
)

func TestReads_LeaveANodeFromBeforeARebuild(t *testing.T) {
	reads := map[string]func(context.Context, *Client) (key string, err error){
		"List": func(ctx context.Context, c *Client) (string, error) {
			records, _, err := c.List(ctx, "")
			if err != nil {
				return "", err
			}
			return records[0].Key, nil
		},
		"Follow": func(ctx context.Context, c *Client) (key string, err error) {
			_ = c.Follow(ctx, "", func(l *Listing) error { key = l.Records[0].Key; return errEnough })
			return key, nil
		},
	}
	for name, tc := range map[string]struct{ b, revision, want string }{
		"rebuilt from a backup":    {"new", "4294967400", "new"},
		"started empty by mistake": {"new", "3", "old"},
		"no other node responds":   {"-", "", "old"},
	} {
		for method, read := range reads {
			synctest.Test(t, func(t *testing.T) {
				nodes := map[string]string{"a": "old!", "b": tc.b}
				c, _ := New(Config{Addresses: []string{"a", "b"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
					res, err := clusterNodes(func(host string) string { return nodes[host] })(r)
					if err == nil && r.URL.Host == "a" {
						res.Header.Set("X-Holdfast-Applied", "100")
						res.Header.Set("X-Holdfast-Wrong-Cluster", "true")
					} else if err == nil {
						res.Header.Set("X-Holdfast-Applied", tc.revision)
					}
					return res, err
				})}})
				if got, err := read(t.Context(), c); got != tc.want || err != nil {
					t.Errorf("%s: %s read from the %q cluster, want %q: %v", name, method, got, tc.want, err)
				}
			})
		}
	}
}

package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// encodingSpy is an http.RoundTripper that counts compact responses. If jsonOnly is set, it hides
// from the node that the client accepts them.
type encodingSpy struct {
	jsonOnly bool
	compact  int
}

func (s *encodingSpy) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.jsonOnly {
		_, others, _ := strings.Cut(r.Header.Get("Accept"), ", ")
		r.Header.Set("Accept", others)
	}
	res, err := http.DefaultTransport.RoundTrip(r)
	if err == nil && strings.Contains(res.Header.Get("Content-Type"), "compact") {
		s.compact++
	}
	return res, err
}

func TestReads_ReturnTheSameInBothEncodings(t *testing.T) {
	long.Skip(t)
	ctx, prefix := t.Context(), fmt.Sprintf("encodings/%p/", t)
	open := func(s *encodingSpy) *client.Client {
		c, err := client.New(client.Config{Addresses: exampleClient().Addresses(), HTTP: &http.Client{Transport: s}, Reason: "a test"})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	var usual encodingSpy
	older := encodingSpy{jsonOnly: true}
	c, cJSON := open(&usual), open(&older)
	session, first, err := c.CreateSession(ctx, client.Session{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.DestroySession(ctx, session)
	defer c.DeleteTree(ctx, prefix)
	set := func(key string, value []byte) client.TxnOp {
		return client.TxnOp{Verb: command.VerbSet, Key: prefix + key, Value: value, Flags: 7}
	}
	var last client.Meta
	for _, ops := range [][]client.TxnOp{
		// The large values make a listing span several pages.
		{set("a/1", bytes.Repeat([]byte("\n\n\x00"), 30_000)), set("a/2", bytes.Repeat([]byte{0xff}, 70_000)), set("b<\"ü", nil), set("c", []byte("old"))},
		{{Verb: command.VerbLock, Key: prefix + "c", Value: []byte("new"), Session: session}},
		{{Verb: command.VerbDelete, Key: prefix + "a/1"}, set("a/3", []byte("item:\n"))},
	} {
		var res client.TxnResult
		if res, last, err = c.Txn(ctx, ops); err != nil || !res.OK {
			t.Fatal(res, err)
		}
	}
	enough := errors.New("enough")
	watch := func(start client.Start, n int) func(*client.Client) (any, error) {
		return func(c *client.Client) (any, error) {
			var events []client.Event
			err := c.Watch(ctx, prefix, start, func(e client.Event) error {
				if events = append(events, e); len(events) == n {
					return enough
				}
				return nil
			})
			if err == enough {
				err = nil
			}
			return events, err
		}
	}
	txn := func(ops ...client.TxnOp) func(*client.Client) (any, error) {
		return func(c *client.Client) (any, error) { return result(c.Txn(ctx, ops)) }
	}
	for name, read := range map[string]func(*client.Client) (any, error){
		"Get":  func(c *client.Client) (any, error) { return result(c.Get(ctx, prefix+"c")) },
		"List": func(c *client.Client) (any, error) { return result(c.List(ctx, prefix)) },
		"List before": func(c *client.Client) (any, error) {
			return result(c.List(ctx, prefix, client.AtRevision(last.Index-1, 0)))
		},
		"Keys":    func(c *client.Client) (any, error) { return result(c.Keys(ctx, prefix, "/")) },
		"History": func(c *client.Client) (any, error) { return result(c.History(ctx, prefix+"a/1", client.Span{})) },
		"Changes": func(c *client.Client) (any, error) {
			var all []client.Change
			_, _, err := c.Changes(ctx, prefix, client.Span{From: first.Index}, func(ch client.Change) error { all = append(all, ch); return nil })
			return all, err
		},
		"Watch":               watch(client.Start{From: first.Index}, 7),
		"Watch with Init":     watch(client.Start{Init: true}, 5),
		"Txn that reads":      txn(client.TxnOp{Verb: command.VerbGetTree, Key: prefix}, client.TxnOp{Verb: command.VerbGet, Key: prefix + "c"}),
		"Txn that writes":     txn(set("a/3", []byte("item:\n")), client.TxnOp{Verb: command.VerbGetTree, Key: prefix}),
		"Txn without results": txn(client.TxnOp{Verb: command.VerbCheckNotExists, Key: prefix + "none"}),
	} {
		usual.compact = 0
		got, err := read(c)
		want, errJSON := read(cJSON)
		if err != nil || errJSON != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\ncompact: %.900s, %v\nJSON:    %.900s, %v", name, fmt.Sprint(got), err, fmt.Sprint(want), errJSON)
		}
		if usual.compact != 1 || older.compact != 0 {
			t.Errorf("%s: %d and %d responses were compact, want 1 and 0", name, usual.compact, older.compact)
		}
	}
}

func result[T any](v T, _ client.Meta, err error) (any, error) { return v, err }

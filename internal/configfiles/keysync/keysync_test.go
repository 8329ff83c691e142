package keysync

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestCheckKey_RejectsWhatNodesReject(t *testing.T) {
	for _, key := range []string{"", "/a", "a/../b", "a/.", "a\nb", "a\xff", strings.Repeat("a", command.MaxKey+1)} {
		if _, err := NewPlan([]command.Record{{Key: key}}, nil, Options{}); err == nil {
			t.Errorf("%q is accepted", key)
		}
	}
}

func TestPlan_WritesLargeValuesFirstAndDeletesLast(t *testing.T) {
	desired := []command.Record{{Key: "b"}, {Key: "c", Value: make([]byte, MaxTxnBytes)}, {Key: "d"}}
	p, err := NewPlan(desired, []command.Record{{Key: "a"}, {Key: "d"}}, Options{Delete: func(string) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range p.steps() {
		for _, op := range s.ops {
			got = append(got, op.Verb.String(), op.Key)
		}
		got = append(got, ";")
	}
	if want := "cas c ; cas b delete-cas a check-index d ;"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// scriptedLister responds to each listing with the next error.
type scriptedLister struct{ errs []error }

func (l *scriptedLister) List(context.Context, string, ...client.ReadOption) ([]command.Record, client.Meta, error) {
	err := l.errs[0]
	l.errs = l.errs[1:]
	return nil, client.Meta{Index: 1}, err
}

func TestFollow_RetriesOnlyTemporaryErrorsAfterTheFirstListing(t *testing.T) {
	denied := &client.Error{Status: http.StatusForbidden}
	for want, errs := range map[string][]error{
		"":                        {command.ErrNoLeader},
		"update warn update warn": {nil, command.ErrNoLeader, command.ErrCompacted, nil, &client.UnreachableError{}, denied},
	} {
		synctest.Test(t, func(t *testing.T) {
			var calls []string
			err := Follow(t.Context(), &scriptedLister{slices.Clone(errs)}, "", nil, func([]command.Record, client.Meta) error {
				calls = append(calls, "update")
				return nil
			}, func(error) { calls = append(calls, "warn") })
			if !errors.Is(err, errs[len(errs)-1]) || strings.Join(calls, " ") != want {
				t.Errorf("got %q and %v, want %q", calls, err, want)
			}
		})
	}
}

package request

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestAuthorizer_LimitsAnEdgeEvenIfTheLeaderFeedsIt(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		ctx := provenance.WithEdge(t.Context(), provenance.EdgeOrigin{Node: "e1", Site: "east"})
		restrictEast(n, command.SitePolicy{Prefixes: []string{"east/"}, WritePrefixes: []string{"east/"}})
		coretest.Says(t, propose(ctx, l, &command.Put{Key: "east/k"}), "not a registered edge")
		set(n, command.SettingsOfEdges+"e1", command.EdgeRecord{ID: "e1-id", Name: "e1", Site: "east"})
		coretest.Must(t, propose(ctx, l, acquire("east/a", newSession(n, "l1"))))
		coretest.Is(t, propose(ctx, l, acquire("east/b", newSession(n, "n2"))), command.ErrForbidden)
		coretest.Is(t, propose(ctx, l, &command.Txn{Ops: []command.TxnOp{{Verb: command.VerbGet, Key: "west/k"}}}), command.ErrOutsideSubset)
		coretest.Is(t, propose(ctx, l, &command.Compact{Revision: 1}), command.ErrNotOnEdge)
	})
}

func TestResultForEdge_HidesTheStoredResultOfAnotherTransaction(t *testing.T) {
	c := once("key", &command.Txn{Ops: []command.TxnOp{{Verb: command.VerbSet, Key: "own"}}})
	for stored, want := range map[*command.TxnResult]error{
		{Records: []command.Record{{Key: "own"}}}:                     nil,
		{Records: []command.Record{{Key: "other"}}}:                   command.ErrKeyReused,
		{Records: []command.Record{{Key: "own", Value: []byte("v")}}}: command.ErrKeyReused,
		{Errors: []command.TxnError{{What: `key "own" is locked`}}}:   nil,
		{Errors: []command.TxnError{{What: `key "other" is locked`}}}: command.ErrKeyReused,
		{Errors: []command.TxnError{{Op: 1}}}:                         command.ErrKeyReused,
	} {
		coretest.Is(t, resultForEdge(c, command.Result{Txn: stored}).Err, want)
	}
}

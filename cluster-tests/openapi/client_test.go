// Package openapi tests a client that oapi-codegen has generated from the API's description. Run it with make openapi-test,
// which first writes that client to the directory app.
package openapi

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/openapi/app"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func freeAddress() string {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer func() { _ = l.Close() }()
	return l.Addr().String()
}

// startNode starts a cluster of one voter, and returns a client of it.
func startNode(t *testing.T) *app.ClientWithResponses {
	address := freeAddress()
	agent := exec.CommandContext(t.Context(), "../../bin/holdfast", "agent", "--node", "n1", "--site", "home", "--home", "--bootstrap-expect", "1",
		"--data-dir", t.TempDir(), "--http", address, "--raft", freeAddress())
	agent.Stderr = t.Output()
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = agent.Wait() })
	for deadline, poll := time.Now().Add(time.Minute), time.Tick(20*time.Millisecond); time.Now().Before(deadline); <-poll {
		if res, err := http.Get("http://" + address + "/readyz"); err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK {
			return must(app.NewClientWithResponses("http://" + address))
		}
	}
	t.Fatal("the node did not become ready")
	return nil
}

func TestGeneratedClient_PutsGetsListsAndTransacts(t *testing.T) {
	c, ctx := startNode(t), t.Context()
	want := func(what string, got, want any) {
		t.Helper()
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	put := func(key, value string, params app.WriteKeyParams) *app.WriteKeyResponse {
		return must(c.WriteKeyWithBodyWithResponse(ctx, key, &params, "application/octet-stream", strings.NewReader(value)))
	}
	read := func(key string, params app.ReadKeysParams) *app.ReadKeysResponse {
		return must(c.ReadKeysWithResponse(ctx, key, &params))
	}

	const key = "app/a key?with%20\u00e9"
	want("put", must(put(key, "\x00\xff", app.WriteKeyParams{}).JSON200.AsWritten()), true)
	entry := must(read(key, app.ReadKeysParams{Consistent: new(app.ReadKeysParamsConsistentTrue)}).JSON200.AsEntries())[0]
	want("get", entry.Key+"="+string(*entry.Value), key+"=\x00\xff")
	want("a missing key", read("none", app.ReadKeysParams{}).StatusCode(), http.StatusNotFound)

	want("check-and-set", must(put(key, "new", app.WriteKeyParams{Cas: &entry.ModifyIndex}).JSON200.AsWritten()), true)
	want("an outdated check-and-set", must(put(key, "lost", app.WriteKeyParams{Cas: &entry.ModifyIndex, Strict: new(false)}).JSON200.AsWritten()), false)
	want("the same with strict", put(key, "lost", app.WriteKeyParams{Cas: &entry.ModifyIndex, Strict: new(true)}).StatusCode(), http.StatusConflict)
	want("raw", string(read(key, app.ReadKeysParams{Raw: new(app.ReadKeysParamsRawTrue)}).Body), "new")
	want("incr", must(put("n", "", app.WriteKeyParams{Incr: new(int64(7))}).JSON200.AsSum()), 7)

	ops := []app.TxnOp{
		{KV: &app.TxnKV{Verb: app.TxnKVVerbCheckNotExists, Key: new("app/b")}},
		{KV: &app.TxnKV{Verb: app.TxnKVVerbSet, Key: new("app/b"), Value: new([]byte("2"))}},
	}
	want("transaction", must(c.TransactWithResponse(ctx, nil, ops)).JSON200.Results[0].KV.Key, "app/b")
	want("a failed transaction", must(must(c.TransactWithResponse(ctx, nil, ops)).JSON409.AsTxnFailed()).Errors[0].OpIndex, 0)

	listing := read("app/", app.ReadKeysParams{Recurse: new(app.ReadKeysParamsRecurseTrue), Reverse: new(false)})
	entries := must(listing.JSON200.AsEntries())
	want("list", slices.EqualFunc(entries, []string{key, "app/b"}, func(e app.Entry, key string) bool { return e.Key == key }), true)
	want("its index", *listing.Headers200.XConsulIndex, entries[1].ModifyIndex)
	last := read("app/", app.ReadKeysParams{Keys: new(app.ReadKeysParamsKeysTrue), Reverse: new(true), Limit: new(uint64(1))})
	want("the last name", must(last.JSON200.AsKeyNames()), []string{"app/b"})
	want("count", must(read("", app.ReadKeysParams{Count: new(true)}).JSON200.AsKeyCount()).Keys, 3)

	deploy := app.DeployRequest{Keys: &[]app.DeployKey{{Key: "c", Value: new([]byte("3"))}}}
	want("deploy", *must(c.DeployKeysWithResponse(ctx, "app/", nil, deploy)).JSON200, true)
	changes := *must(c.ReadChangesWithResponse(ctx, "app/c", &app.ReadChangesParams{From: new(uint64(1))})).JSON200
	want("its change", string(*changes[0].KV.Value), "3")
	want("delete", *must(c.DeleteKeysWithResponse(ctx, "app/c", nil)).JSON200, true)
}

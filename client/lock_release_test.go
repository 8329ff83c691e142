package client

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestReleaseUnqueued_KeepsValueFlagsAndTTL(t *testing.T) {
	var ops []wireOp
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "1")
		if r.URL.Path != "/v1/txn" {
			io.WriteString(w, `[{"Key":"k","Value":"dg==","Flags":7,"TTL":"1h","Session":"s","ModifyIndex":1}]`)
		} else if json.NewDecoder(r.Body).Decode(&ops) == nil {
			io.WriteString(w, `{"Results":[]}`)
		}
	}))
	defer server.Close()
	c, err := New(Config{Addresses: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	if err := (&Lock{c: c, Key: "k", Session: "s"}).releaseUnqueued(t.Context()); err != nil || len(ops) != 2 {
		t.Fatalf("sent %+v, error %v", ops, err)
	}
	if kv := ops[1].KV; string(kv.Value) != "v" || kv.Flags != 7 || time.Duration(kv.TTL) != time.Hour {
		t.Errorf("the unlock is %+v", kv)
	}
}

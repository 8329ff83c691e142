package http

import (
	"reflect"
	"testing"
)

// usualTxns are bodies as Holdfast's and Consul's Go clients write them.
var usualTxns = []string{
	`[{"KV":{"Verb":"incr","Key":"a","Delta":-1,"Min":0,"Max":9223372036854775807}}]`,
	`[{"KV":{"Verb":"set","Key":"größer","Value":"dg==","Flags":18446744073709551615}},{"KV":{"Verb":"get","Key":"a"}}]`,
	`[{"KV":{"Verb":"lock","Key":"a","Value":null,"Flags":0,"Index":7,"Session":"s"},"Node":null,"Service":null,"Check":null}]` + "\n",
}

func TestScanTxn_RecognizesUsualBodies(t *testing.T) {
	for _, body := range usualTxns {
		if _, ok := scanTxn([]byte(body)); !ok {
			t.Errorf("%s was left to encoding/json", body)
		}
	}
}

func FuzzScanTxn_AgreesWithEncodingJSON(f *testing.F) {
	for _, body := range append(usualTxns,
		`[{"KV":{"Key":"a\"b"}}]`, "[{\"KV\":{\"Key\":\"a\tb\"}}]", "[{\"KV\":{\"Key\":\"\xff\"}}]", `[{"KV":{"Key":"a}}]`,
		`[{"KV":{"Flags":01}}]`, `[{"KV":{"Flags":1.5}}]`, `[{"KV":{"Flags":18446744073709551616}}]`, `[{"KV":{"Flags":}}]`,
		`[{"KV":{"Key":"a"},"KV":{"Verb":"get"}}]`, `[{"KV":{"Value":"dg==","Value":null}}]`, `[{"KV":{"Key":"a",}}]`,
		`[{"KV":{"Key":"a"}},]`, `[{"KV":{"Key":"a"}}]]`, `[{"KV":{"Key":"a"}}`, `[{"Node":{}}]`, `[{"KV":{"Other":"a"}}]`,
		`[{"KV":{"Delta":9223372036854775808}}]`, `[{"KV":{"Delta":-}}]`, `[{"KV":{"Delta":-01}}]`,
		`[{"KV":{"Key":"a","Verb":"get","Key":"b"}}]`, `[{"Node":null,"Node":null}]`,
	) {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		got, ok := scanTxn(body)
		var want []txnElement
		if err := DecodeStrictly(body, &want); ok && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("%q was scanned as %+v, but encoding/json returns %+v, %v", body, got, want, err)
		}
	})
}

func FuzzScanPair_AgreesWithEncodingJSON(f *testing.F) {
	const usual = `{"key":"größer","flags":7,"value":"dg==","ttl":"1h"}`
	if _, ok := scanPair([]byte(usual)); !ok {
		f.Errorf("%s was left to encoding/json", usual)
	}
	f.Add([]byte(usual))
	for _, rest := range []string{`""}`, `null}`, `"dg"}`, "\"dg\n==\"}", `"dg==","ephemeral":true}`, `"","ttl":1}`, `""}}`} {
		f.Add([]byte(`{"key":"a","flags":0,"value":` + rest))
	}
	f.Fuzz(func(t *testing.T, object []byte) {
		got, ok := scanPair(object)
		var want pair
		if err := Decode(object, &want); ok && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Errorf("%q was scanned as %+v, but encoding/json returns %+v, %v", object, got, want, err)
		}
	})
}

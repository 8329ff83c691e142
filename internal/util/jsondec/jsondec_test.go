package jsondec

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
	"time"
)

type request struct {
	Name      string
	LockDelay time.Duration
	Maybe     bool `json:"maybe_ephemeral"`
	Count     int
	Value     []byte
	Expires   *time.Time
	Labels    map[string]string
	Raw       json.RawMessage
	Any       any
	Keys      []struct{ Key string }
}

func TestDecode_AgreesWithEncodingJSON(t *testing.T) {
	for _, text := range []string{
		`null`, `{}`, ` {"name": "a", "LOCKDELAY": 15000000000, "Maybe_Ephemeral": true} `,
		`{"Name": null, "Count": null, "Value": null, "Expires": null, "Labels": null, "Raw": null, "Keys": [null]}`,
		`{"Value": ""}`, `{"Value": "aGVs\r\nbG8=\n"}`, `{"Value": [104, 105]}`,
		`{"Expires": "2026-03-01T14:05:00.5+01:00"}`, `{"Expires": "2026-03-01T4:05:00,5Z"}`,
		`{"Other": {"a": [1]}, "other": 2}`,
		// These are unknown fields, and not other spellings.
		`{"LockDelay": 1, "lock_delay": 2, "lock-delay": 3, "MaybeEphemeral": true}`,
		// None of these repeats a field.
		`{"Labels": {"tier": "a", "Tier": "b"}, "Raw": {"a": 1, "A": 2}, "Any": {"a": 1, "A": 2}}`,
		`{"Keys": [{"Key": "a"}, {"Key": "a"}], "Name": "{\"a\": 1, \"a\": 2}"}`,
	} {
		defaults := func() request { return request{Name: "n", Count: 3, Labels: map[string]string{"tier": "c"}} }
		got, want := defaults(), defaults()
		if err := json.Unmarshal([]byte(text), &want); err != nil {
			t.Fatal(err)
		}
		if err := Decode([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", text, got, err, want)
		}
	}
}

func TestDecode_ExplainsErrors(t *testing.T) {
	for text, want := range map[string]string{
		`{"Name": "a", "Name": "a"}`:               `the field "Name" is given twice`,
		`{"Name": "a", "N\u0061me": null}`:         `the field "Name" is given twice`,
		`{"Keys": [{}, {"Key": "a", "KEY": "b"}]}`: `Keys.1: the field "KEY" is given twice`,
		`{"Labels": {"a/b": "1", "a/b": "2"}}`:     `Labels: the field "a/b" is given twice`,
		`{"Raw": [{"a": 1, "a": 2}]}`:              `Raw.0: the field "a" is given twice`,
		`{"Any": {"a": 1, "a": 2}}`:                `Any: the field "a" is given twice`,
		`{"Expires": 5}`:                           "Expires: number where a time such as 2026-03-01T14:05:00Z is expected",
		`{"Expires": "soon"}`:                      `Expires: "soon" is not a time such as 2026-03-01T14:05:00Z`,
		`{"Value": "aGVsbG8"}`:                     "Value: the string is not valid base64",
		`{"Value": true}`:                          "Value: bool where a base64 string is expected",
		`{"Count": 1.5}`:                           "Count: number 1.5 where a whole number is expected",
		`{"LockDelay": "1s"}`:                      "LockDelay: string where a whole number is expected",
		`{"Labels": []}`:                           "Labels: array where an object is expected",
		"{\"Name\": \"\xff\"}":                     "the input is not valid UTF-8",
		" \n":                                      "the input is empty",
		`{"Name"`:                                  "the JSON is incomplete",
		`{} {}`:                                    "unexpected data after the JSON value",
	} {
		for _, decode := range []func([]byte, any) error{Decode, DecodeStrictly} {
			if got := fmt.Sprint(decode([]byte(text), new(request))); got != want {
				t.Errorf("%s: got %s, want %s", text, got, want)
			}
		}
	}
}

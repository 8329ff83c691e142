package command

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"testing"
)

var writeSamples = flag.Bool("write-samples", false, "write everyCommand to testdata")

// The tests of package fsm apply these samples. No test here may import that package, or the users of the client
// would have to download its dependencies.
func TestSamples_HoldEveryCommand(t *testing.T) {
	const path = "testdata/commands.ndjson"
	var want bytes.Buffer
	for _, c := range everyCommand {
		sample := struct {
			Encoded []byte
			Keys    []string
		}{Append(nil, c), keyFields(reflect.ValueOf(c))}
		if err := json.NewEncoder(&want).Encode(sample); err != nil {
			t.Fatal(err)
		}
	}
	if *writeSamples {
		if err := os.WriteFile(path, want.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want.Bytes()) {
		t.Errorf("%s differs from everyCommand (%v); after adding a command, run this test with -write-samples", path, err)
	}
}

package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestPrintRecordTable_FitsTheWidth(t *testing.T) {
	records := []command.Record{{Key: "service/web/leader", CreateRevision: 3, ModifyRevision: 4, Session: "adf4238a-882b-9ddc-4a9d-5b6758e4159e"}}
	const want = `KEY                 FLAGS  SIZE  CREATED  MODIFIED
service/web/leader  0      0 B   3        4

KEY                 SESSION
service/web/leader  adf4238a-882b-9ddc-4a9d-5b6758e4159e
`
	var out strings.Builder
	if err := printRecordTable(&out, records, 80); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}

package filescmd

import (
	"encoding/binary"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestLoad_RejectsUTF16WithoutAByteOrderMark(t *testing.T) {
	clitest.NewFakeNode(t)
	for format, text := range map[string]string{"yaml": "a: b\n", "json": `{"a":1}`, "env": "A=b\n", "properties": "a=b\n"} {
		for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
			clitest.Run(t, string(clitest.AsUTF16(order, text)), "kv", "load", "--format", format, "-", "app/").WantError(t, "without a byte order mark")
		}
	}
}

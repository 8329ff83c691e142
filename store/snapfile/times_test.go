package snapfile

import (
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

func TestWriteTimesDecoder_ReportsMissingTimesAsUnknown(t *testing.T) {
	var e writeTimesEncoder
	for _, unix := range []int64{0, 7, 7, 0, 3000} {
		e.add(unix)
	}
	encoded := e.flush()
	for length, want := range map[int][]int64{
		len(encoded):     {0, 7, 7, 0, 3000, 0},
		len(encoded) - 1: {0, 7, 7, 0, 0, 0},
		0:                {0, 0, 0, 0, 0, 0},
	} {
		d := writeTimesDecoder{runs: bytesutil.Fields{Left: encoded[:length]}}
		got := make([]int64, len(want))
		for i := range got {
			got[i] = d.next()
		}
		if !slices.Equal(got, want) {
			t.Errorf("%d bytes decode to %v, want %v", length, got, want)
		}
	}
}

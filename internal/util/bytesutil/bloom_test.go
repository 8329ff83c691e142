package bytesutil

import (
	"strconv"
	"testing"
)

func TestBloom_KeepsItsNamesAtEverySize(t *testing.T) {
	f := Bloom(nil).Resized(5000)
	for i := range 1000 {
		f.Add(strconv.Itoa(i))
	}
	for _, limit := range []int{4096, 1500, 10_000} {
		f = f.Resized(limit)
		others := 0
		for i := range 1000 {
			if !f.MayContain(strconv.Itoa(i)) {
				t.Fatalf("%d bytes have lost the name %d", len(f), i)
			} else if f.MayContain(strconv.Itoa(1000 + i)) {
				others++
			}
		}
		if len(f) > limit || others > 40 {
			t.Errorf("with a limit of %d, %d bytes contain %d of 1000 other names", limit, len(f), others)
		}
	}
}

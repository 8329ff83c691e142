package logentry

import (
	"bytes"
	"errors"
	"strconv"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestCheckSeal_DetectsEveryFlippedBit(t *testing.T) {
	data := []byte("what was proposed")
	seal := Seal(data)
	if err := CheckSeal(data, seal); err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(data) {
		changed := bytes.Clone(data)
		changed[bit/8] ^= 1 << (bit % 8)
		if err := CheckSeal(changed, seal); !errors.Is(err, command.ErrUnsealed) {
			t.Fatalf("bit %d: %v", bit, err)
		}
	}
	for _, other := range [][]byte{nil, {}, {2, 0, 0, 0, 0}, []byte("longer than a seal")} {
		if err := CheckSeal(data, other); err != nil {
			t.Errorf("extension %x, of an entry without a seal: %v", other, err)
		}
	}
}

// BenchmarkSeal measures one check of an entry's checksum.
func BenchmarkSeal(b *testing.B) {
	for _, size := range []int{300, 16 << 10, 1 << 20} {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			data := make([]byte, size)
			seal := Seal(data)
			b.SetBytes(int64(size))
			for b.Loop() {
				if err := CheckSeal(data, seal); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

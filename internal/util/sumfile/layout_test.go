package sumfile

import "testing"

func TestLayout_KeepsItsReleasedBytesAndDetectsCorruption(t *testing.T) {
	const content = "123456789"
	for l, want := range map[Layout]string{
		Leading:  "\xe3\x06\x92\x83" + content,
		Trailing: content + "\xe3\x06\x92\x83",
		Identity: "{\n  \"crc32c\": \"e3069283\",\n  \"identity\": 123456789\n}\n",
	} {
		for _, capacity := range []int{len(content), 100} {
			b := l.Seal(append(make([]byte, 0, capacity), content...))
			if got, err := l.Open(b); string(b) != want || string(got) != content {
				t.Errorf("layout %d seals to %q and opens to %q: %v", l, b, got, err)
			}
		}
		for i := range len(want) - 1 {
			flipped := []byte(want)
			flipped[i] ^= 1
			for _, b := range [][]byte{flipped, flipped[:i]} {
				if _, err := l.Open(b); err == nil {
					t.Errorf("layout %d accepts %q", l, b)
				}
			}
		}
	}
}

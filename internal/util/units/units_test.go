package units

import "testing"

func TestPlural_ChangesYOnlyAfterAConsonant(t *testing.T) {
	for one, want := range map[string]string{"day": "2 days", "key": "2 keys", "relay": "2 relays", "entry": "2 entries", "node": "2 nodes"} {
		if got := Plural(2, one); got != want {
			t.Errorf("Plural(2, %q) = %q, want %q", one, got, want)
		}
	}
}

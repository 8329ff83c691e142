package cli

import "testing"

func TestSites_GuardMisspelledSelectors(t *testing.T) {
	startStrictWithACLs(t, "a")
	const consent = " --read-only --allow-wider"
	succeedLines(t, "sites label shop-1 region=north ring=1", "sites set state=frozen"+consent)
	for _, selector := range []string{"region=nroth", "regoin=north", "shpo-*", "shop-*+region=nort"} {
		wantLine(t, "sites set "+selector+consent, 1, "did you mean")
	}
	wantLine(t, "sites label shop-1 state=frozne", 1, "did you mean state=frozen")
	succeedLines(t, "sites set region=south"+consent, "sites set ring=2"+consent, "sites set region=nort --yes"+consent)
}

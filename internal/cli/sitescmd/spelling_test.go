package sitescmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestSites_GuardMisspelledSelectors(t *testing.T) {
	clitest.StartStrictWithACLs(t, "a")
	const consent = " --read-only --allow-wider"
	clitest.SucceedLines(t, "sites label shop-1 region=north ring=1", "sites set state=frozen"+consent)
	for _, selector := range []string{"region=nroth", "regoin=north", "shpo-*", "shop-*+region=nort"} {
		clitest.WantLine(t, "sites set "+selector+consent, 1, "did you mean")
	}
	clitest.WantLine(t, "sites label shop-1 state=frozne", 1, "did you mean state=frozen")
	clitest.SucceedLines(t, "sites set region=south"+consent, "sites set ring=2"+consent, "sites set region=nort --yes"+consent)
}

package lostwrites

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// setting reads a setting from the node's state with one of the functions of package command.
func setting[V, T any](t *testing.T, n *coretest.Node, read func(V) (T, uint64, error)) T {
	t.Helper()
	v, err := n.Store.View()
	coretest.Must(t, err)
	defer v.Close()
	value, _, err := read(v.(V))
	coretest.Must(t, err)
	return value
}

func TestDetector_RaisesTheACLModeOnlyForAVotersCertificate(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Apply(&command.SettingPut{Name: command.SettingACLBootstrap, Value: []byte("1")})
		w := command.Witness{Name: "l1", Revision: 1000, Trusted: true, Restrictions: command.Restrictions{Mode: command.ACLDeny}}
		report(t, n, l, l.LostWrites.LimitTrust(command.Hello{MayOnlyLearn: true}, w))
		coretest.Equal(t, "enforced for a learner's certificate", setting(t, n, command.ReadACLSetting).Mode.Enforces(), false)
		report(t, n, l, l.LostWrites.LimitTrust(command.Hello{}, w))
		coretest.Equal(t, "mode", setting(t, n, command.ReadACLSetting).Mode, command.ACLDeny)
	})
}

func TestDetector_DoesNotRaiseTheACLModeOfAClusterWithoutTokens(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, command.Witness{Name: "l1", Revision: 1000, Trusted: true, Restrictions: command.Restrictions{Mode: command.ACLDeny}})
		coretest.Equal(t, "enforced", setting(t, n, command.ReadACLSetting).Mode.Enforces(), false)
	})
}

func TestRestoreRequirements_NeitherWeakensOneNorOverrulesTheOperator(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		require := func(prefix, journals string) command.JournalRequirement {
			return command.JournalRequirement{Prefix: prefix, Journaled: journals, Wait: "1s"}
		}
		chosen := []command.JournalRequirement{require("a/", "x,y")}
		choose := &command.SettingPut{Name: command.SettingRequiredJournals, Value: bytesutil.MustJSON(chosen)}
		n.Apply(choose)
		w := command.Witness{Revision: 1000, Required: []command.JournalRequirement{require("a/", "x"), require("b/", "x")}}
		report(t, n, l, w)
		coretest.Must(t, l.LostWrites.RestoreRequirements(w))
		coretest.Equal(t, "restored", setting(t, n, command.ReadJournalRequirements), append(chosen, require("b/", "x")))

		n.Apply(choose)
		coretest.Must(t, l.LostWrites.RestoreRequirements(w))
		coretest.Equal(t, "after the operator's change", setting(t, n, command.ReadJournalRequirements), chosen)
	})
}

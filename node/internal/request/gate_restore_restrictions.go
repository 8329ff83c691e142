package request

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// A restore installs the cluster's restrictions as they were when the snapshot file was spooled, so it must
// fail if they have changed since. The restore's ID ends with their digest, which the leader compares just
// before it appends the restore's entry. The state machine takes no part, so all versions apply the log alike.

// DigestMark precedes the digest in a restore's ID. A change of RestrictionsDigest needs a new mark.
const DigestMark = "-r1-"

// restrictionSettings are the prefixes of the settings that RestrictionsDigest reads.
var restrictionSettings = []string{
	command.SettingsOfSitePolicies, command.SettingsOfSiteLabels, command.SettingsOfLockouts,
	command.SettingsOfJoinTokens, command.SettingACLMode, command.SettingTLS,
}

// ErrRestrictionsChanged is the error of a restore whose digest no longer matches.
var ErrRestrictionsChanged = command.ErrSnapshotFile.With("a site policy, a label, a lockout, a revocation, the ACL mode or the TLS setting was changed " +
	"during the restore, which would have undone that change; nothing was restored, so run the restore again")

// RestrictionsDigest summarizes the restrictions that operators set. It leaves out the records that nodes
// write routinely, which would make restores fail for no reason.
func RestrictionsDigest(state core.StateReader) (string, error) {
	v, err := state.View()
	if err != nil {
		return "", err
	}
	defer v.Close()
	sum := sha256.New()
	for _, prefix := range []string{command.SettingsOfSitePolicies, command.SettingsOfSiteLabels, command.SettingsOfLockouts} {
		if err := v.Settings(prefix, "", func(s command.Setting) bool { fmt.Fprintf(sum, "%q%q", s.Name, s.Value); return true }); err != nil {
			return "", err
		}
	}
	tokens, tokensErr := command.JoinTokenRecords(v)
	for _, t := range tokens {
		if t.Revoked {
			fmt.Fprintf(sum, "%q", t.ID)
		}
	}
	acl, _, aclErr := command.ReadACLSetting(v)
	tls, _, tlsErr := v.Setting(command.SettingTLS)
	fmt.Fprintln(sum, cmp.Or(acl.Mode, command.ACLOff), string(tls) == command.TLSOptional)
	return fmt.Sprintf("%.8x", sum.Sum(nil)), cmp.Or(tokensErr, aclErr, tlsErr)
}

// changesRestrictions reports whether c may change the result of RestrictionsDigest.
func changesRestrictions(c command.Command) bool {
	restricts := func(name string) bool {
		return slices.ContainsFunc(restrictionSettings, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	}
	switch c := c.(type) {
	case *command.SettingPut:
		return restricts(c.Name)
	case *command.SettingsChange:
		return slices.ContainsFunc(c.Changes, func(s command.SettingChange) bool { return restricts(s.Name) })
	}
	return false
}

// awaitRestrictionsTurn admits restores and changes of restrictions one at a time.
func (a *admission) awaitRestrictionsTurn() error {
	turn, cancel := a.w.UntilExpiry(a.ctx)
	defer cancel()
	select {
	case a.restricting <- struct{}{}:
		restricting := a.restricting
		a.endTurn = func() { <-restricting }
	case <-turn.Done():
		return command.ErrBusy.With("a restore or another change of restrictions is being committed")
	}
	return a.dropIfOutdated(a.w.Restore)
}

// dropIfOutdated deletes the chunks of a restore whose digest no longer matches, so that its entry fails.
func (wg *WriteGate) dropIfOutdated(id string) error {
	random, then, ok := strings.Cut(id, DigestMark)
	if !ok {
		return nil
	}
	// This changes nothing, but waits for the entries of an earlier leader and of writes that have timed out.
	if err := wg.SubmitOwn(&command.Stage{ID: random}); err != nil {
		return err
	}
	if now, err := RestrictionsDigest(wg.state); err != nil || now == then {
		return err
	}
	return wg.SubmitOwn(&command.Stage{ID: id})
}

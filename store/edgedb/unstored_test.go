package edgedb

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func tokenEntry(i int) string {
	return fmt.Sprintf("%s%x", tokenEntries.From, sha256.Sum256(fmt.Append(nil, i)))
}

// wantTokens checks that the tokens from 1 to revoked are invalid, and that reading token 0 returns the error want.
func wantTokens(t *testing.T, r *Replica, revoked int, want error) {
	t.Helper()
	for i := range revoked + 1 {
		_, valid, err := r.State().entry(tokenEntry(i))
		wantError(t, err, want)
		if valid != (i == 0 && want == nil) {
			t.Fatalf("token %d is valid: %v", i, valid)
		}
	}
	_, _, err := r.State().entry(EntryOfSetting + command.SettingAnonymousToken)
	wantError(t, err, want)
}

func TestOpen_RejectsAllTokensIfRevocationsDidNotFit(t *testing.T) {
	const mode = EntryOfSetting + command.SettingACLMode
	for _, c := range []struct {
		revoked, policySize int
		want                error
	}{{1000, 1, nil}, {2000, 1, command.ErrCorrupt}, {1, unstoredSlot, command.ErrCorrupt}} {
		r := openHolding(t, t.TempDir(), "")
		u, d := next(r, "kept", "v", "withdrawn", "v"), subsetDiff("kept")
		for i := range c.revoked + 1 {
			u.Catalog.Put, d.Delete = append(u.Catalog.Put, jsonEntry(tokenEntry(i), "secret")), append(d.Delete, tokenEntry(i+1))
		}
		must(t, r.Apply(u))
		d.Put = append(d.Put, jsonEntry(mode, "deny"), jsonEntry(EntryOfSetting+"acl/policy/p", strings.Repeat("x", c.policySize)))
		r.applyInMemory(r.State().Head, d)
		upstream := r.State().Catalog
		for range 2 {
			r = open(t, crashed(t, r))
			wantTokens(t, r, c.revoked, c.want)
			wantContents(t, r, "kept=v")
			if r.State().Catalog.get(mode) == nil {
				t.Error("the ACL mode is lost")
			}
			r.Check()
		}
		must(t, r.Apply(Update{Head: r.State().Head, Catalog: upstream.DiffFrom(r.State().Catalog)}))
		wantTokens(t, open(t, crashed(t, r)), c.revoked, nil)
	}
}

// An earlier version wrote these samples while it could not write replica.unstored.
func TestOpen_HonorsRevocationsOfAnEarlierVersion(t *testing.T) {
	for sample, c := range map[string]struct {
		revoked int
		want    error
	}{"borrowed_block": {1, nil}, "bloom_filter": {150, command.ErrCorrupt}} {
		r := openSample(t, "testdata/"+sample)
		wantTokens(t, r, c.revoked, c.want)
		r.applyInMemory(r.State().Head, subsetDiff("other")) // the new record must supersede the sample's
		r = open(t, crashed(t, r))
		wantTokens(t, r, c.revoked, c.want)
		wantContents(t, r, "")
	}
}

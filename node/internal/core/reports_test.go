package core

import (
	"math/rand"
	"reflect"
	"testing"
	"testing/quick"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// After all voters were rolled back, a learner can have revision 17 at index 25, while the idle
// cluster stays at revision 14.
func TestReports_VoterConfirmsLeaderAgainstAMemberWithMoreRevisions(t *testing.T) {
	rs := Reports{byID: map[string]Reported{}}
	if r := rs.Record("n2", Report{Revision: 14, Applied: 24}, Equal, 0, 30); r.Confirms(17, 25) {
		t.Error("a voter confirms the leader, although it lacks an entry that the member has applied")
	}
	if r := rs.Record("n2", Report{Revision: 15, Applied: 30}, Unknown, 0, 30); r.Confirms(17, 25) {
		t.Error("a voter confirms the leader by a report that could not be compared")
	}
	if r := rs.Record("n2", Report{Revision: 14, Applied: 30}, Equal, 0, 30); !r.Confirms(17, 25) {
		t.Error("a voter that has applied more entries than the member does not confirm the leader")
	}
}

// Writes that change nothing advance the index but not the revision. The member's latest report is
// then always newer than the voters', so they must be compared with its first one.
func TestReports_KeepTheIndexAtWhichAMemberFirstDiffered(t *testing.T) {
	rs := Reports{byID: map[string]Reported{}}
	rs.Record("e1", Report{Revision: 17, Applied: 25}, Differs, 0, 25)
	voter := rs.Record("n2", Report{Revision: 14, Applied: 30}, Equal, 0, 30)
	if member := rs.Record("e1", Report{Revision: 17, Applied: 40}, Differs, 0, 40); !voter.Confirms(member.Differs, member.DiffersApplied) {
		t.Errorf("the voter does not confirm the leader against %+v", member)
	}
	rs.Record("e1", Report{Revision: 14, Applied: 41}, Equal, 0, 41)
	if member := rs.Record("e1", Report{Revision: 18, Applied: 50}, Differs, 0, 50); voter.Confirms(member.Differs, member.DiffersApplied) {
		t.Errorf("an old report confirms the leader against %+v", member)
	}
}

func TestCompactReport_CarriesEveryField(t *testing.T) {
	random := rand.New(rand.NewSource(int64(seed.Value())))
	for range 20 {
		value, _ := quick.Value(reflect.TypeFor[Report](), random)
		want := value.Interface().(Report)
		want.KeptTime = 0 // only the home site reports it
		b := want.EncodeCompact()
		if got, err := DecodeCompactReport(append(b, "a later field"...)); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
		want.HasDiverged = false // the last field is optional
		b = want.EncodeCompact()
		for n := range len(b) {
			if _, err := DecodeCompactReport(b[:n]); err == nil {
				t.Fatalf("accepted the first %d of %d bytes", n, len(b))
			}
		}
	}
}

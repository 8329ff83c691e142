package node

import (
	"context"
	"errors"
	"math/rand"
	"reflect"
	"slices"
	"testing"
	"testing/quick"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

func TestCompactReport_CarriesEveryField(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	for range 20 {
		value, _ := quick.Value(reflect.TypeFor[Report](), random)
		want := value.Interface().(Report)
		want.Active = [2]command.Owner{} // only the home site reports this
		b := want.encodeCompact()
		if got, err := decodeCompactReport(append(b, "a later field"...)); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
		want.NoEdges, want.Problem, want.FeedsJournal = false, "", false
		b = want.encodeCompact()
		b = b[:len(b)-3] // as an older version sends it
		if got, err := decodeCompactReport(b); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("from an older version: got %+v, %v; want %+v", got, err, want)
		}
		for n := range len(b) {
			if _, err := decodeCompactReport(b[:n]); err == nil {
				t.Fatalf("accepted the first %d of %d bytes", n, len(b))
			}
		}
	}
}

// olderLeader stands in for a leader that does not support methodCompactProbe, and for the parts of
// a member that describe that leader.
type olderLeader struct {
	*reader
	raftState
	StateReader
	record command.Member
	called []uint8
}

func (l *olderLeader) LeaderWithID() (raft.ServerAddress, raft.ServerID) { return "n1", "n1" }
func (l *olderLeader) Members() []command.Member                         { return []command.Member{l.record} }

func (l *olderLeader) remoteIndex(_ context.Context, method uint8, _ []byte) (ReadIndex, []byte, error) {
	if l.called = append(l.called, method); method != methodProbe {
		return ReadIndex{}, nil, command.DecodeError(command.EncodeError(errors.New("unsupported method")))
	}
	return ReadIndex{Index: 7}, nil, nil
}

func TestProber_SendsJSONToOlderOrNearbyLeader(t *testing.T) {
	for name, c := range map[string]struct {
		leader command.Member
		want   []uint8
	}{
		"older":      {command.Member{ID: "n1", Site: "home", Level: command.LevelEdges - 1}, []uint8{methodProbe}},
		"downgraded": {command.Member{ID: "n1", Site: "home", Level: command.LevelEdges}, []uint8{methodCompactProbe, methodProbe}},
		"same site":  {command.Member{ID: "n1", Site: "east", Level: command.LevelEdges}, []uint8{methodProbe}},
	} {
		l := &olderLeader{record: c.leader}
		pb := prober{env: testEnv(Config{Self: command.Member{Site: "east"}}), cluster: &clusterView{raftState: l, state: l}, reads: l}
		if p, _, err := pb.send(t.Context(), Report{}); err != nil || p.Index != 7 || !slices.Equal(l.called, c.want) {
			t.Errorf("%s: got index %d and %v from the methods %v, want 7 from %v", name, p.Index, err, l.called, c.want)
		}
	}
}

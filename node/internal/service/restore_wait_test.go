package service

import (
	"context"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// formingCluster has a leader from the start, and records its members before the third read.
type formingCluster struct {
	core.RestoreState
	reads int
}

func (c *formingCluster) Await(context.Context, request.ReadIndex) error { return nil }

func (c *formingCluster) ReadIndex(context.Context) (request.ReadIndex, error) {
	c.reads++
	return request.ReadIndex{}, nil
}

func (c *formingCluster) Protocol() uint32 {
	if c.reads < 3 {
		return 0
	}
	return command.Protocol
}

func TestRestore_WaitsUntilANewClusterKnowsItsMembers(t *testing.T) {
	c := &formingCluster{}
	rs := Restorer{state: c, reads: c}
	if err := rs.upToDate(t.Context()); err != nil || c.Protocol() == 0 {
		t.Errorf("upToDate returned %v after %d reads, before the members were known", err, c.reads)
	}
}

func TestRestore_NeedsSpaceOnAMajorityOfTheVoters(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		n.Follow("n2")
		n.Disk.Status.Set(nodestatus.Disk{State: command.DiskFull})
		n.Transport.Respond(peerproto.MethodBuild, []byte{1})
		coretest.Must(t, l.Restorer.buildEverywhere(n.Ctx, &buildRequest{}))
		n.Transport.Handle(peerproto.MethodBuild, func(_ context.Context, to string, _ []byte) ([]byte, error) {
			if to == "n3" {
				return nil, command.ErrDiskFull
			}
			return []byte{1}, nil
		})
		coretest.Says(t, l.Restorer.buildEverywhere(n.Ctx, &buildRequest{}), "only 1 of 3 voters")
	})
}

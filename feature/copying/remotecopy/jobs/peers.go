package jobs

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// askTimeout is the timeout for requesting a key from the other members, which may be at any site.
const askTimeout = 2*time.Second + peerproto.MaxRoundTrip

// peerRequest is a request from one member to another. It asks either for an encryption key, or for
// the results of a run starting at an offset.
type peerRequest struct {
	Key    keyID  `json:",omitempty"`
	Run    string `json:",omitempty"`
	Offset int64  `json:",omitempty"`
}

// HandlePeerRequest handles a request that a member has sent with peerproto.MethodJobs.
func (m *Manager) HandlePeerRequest(_ context.Context, request []byte) ([]byte, error) {
	var q peerRequest
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	if q.Key != nil {
		return m.keys.load(q.Key), nil
	}
	r := m.runNamed(q.Run)
	if r == nil {
		return nil, errResultsGone
	}
	return r.results.page(q.Run, q.Offset)
}

func (m *Manager) fetchKey(ctx context.Context, id keyID) []byte {
	members, _ := m.members(ctx) // on error there are no members to ask
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	answers := make(chan []byte, len(members))
	for _, member := range members {
		asking.Go(func() {
			key, _ := m.Node.AskMember(ctx, member.ID, peerproto.MethodJobs, bytesutil.MustJSON(peerRequest{Key: id}))
			answers <- key
		})
	}
	for range members {
		if key := <-answers; id.matches(key) {
			return key
		}
	}
	return nil
}

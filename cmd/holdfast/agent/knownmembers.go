package agent

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/edge"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// A learner or an edge stores the members' addresses apart from its replica. If it loses the replica,
// --join may name only voters that have been replaced, or a home site that is lost.

const (
	membersFile = ".members"
	// membersPeriod is how often the members are compared with the stored ones, and membersRetry is
	// the delay after a failed write.
	membersPeriod = 2 * time.Second
	membersRetry  = 30 * time.Second
)

// storedMembers is the content of membersFile.
type storedMembers struct {
	Node string `json:"node"` // the ID of the node that wrote the file
	edge.KnownCluster
}

// loadMembers sets r.known and r.info.met. It ignores a file that is missing, corrupt, or left over from another node.
func (r *nodeRun) loadMembers() error {
	r.info.met = &r.recovery.met
	var stored storedMembers
	b, err := os.ReadFile(filepath.Join(r.cfg.DataDir, membersFile))
	if err == nil && json.Unmarshal(b, &stored) == nil && stored.Node == r.info.self.ID {
		r.known = stored.KnownCluster
	}
	return nil
}

// storeMembers keeps membersFile equal to the result of current, until the run ends.
func (r *nodeRun) storeMembers(current func() (command.Cluster, []command.Member)) {
	path := filepath.Join(r.cfg.DataDir, membersFile)
	stored := bytesutil.MustJSON(storedMembers{r.info.self.ID, r.known})
	for wait := membersPeriod; retry.Sleep(r.ctx, wait); {
		wait = membersPeriod
		cluster, members := current()
		now := edge.KnownCluster{ID: cluster.ID, Epoch: cluster.Epoch}
		for _, m := range members {
			if m.ID != r.info.self.ID {
				now.Addresses = append(now.Addresses, m.RaftAddr)
			}
		}
		b := bytesutil.MustJSON(storedMembers{r.info.self.ID, now})
		if len(now.Addresses) == 0 || bytes.Equal(b, stored) {
			continue
		}
		if err := closeUnlessHung(r.disk, r.log, membersFile, func() error { return atomicfile.Write(path, path+".tmp", b, datadir.FileMode) }); err != nil {
			r.log.Debug("cannot store the addresses of the members", "error", err)
			wait = membersRetry
			continue
		}
		stored = b
	}
}

// maxMet limits the length of metAddresses.
const maxMet = 8

// metAddresses lists the addresses of the last possible voters that have passed a handshake with this node.
// A learner that applies no entries has no other way to find voters that have moved during an outage.
type metAddresses struct {
	mu     sync.Mutex
	newest []string
}

func (m *metAddresses) add(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if addr != "" && !slices.Contains(m.newest, addr) {
		m.newest = append([]string{addr}, m.newest[:min(len(m.newest), maxMet-1)]...)
	}
}

// list returns the addresses, newest first.
func (m *metAddresses) list() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.newest)
}

// memberAddresses returns the addresses at which to request a certificate or a copy of the data. Peers that
// the node has met come first, followed by the other members and Config.Join. While the state lists no
// members, the stored addresses come last.
func (r *nodeRun) memberAddresses() []string {
	var listed, stored []string
	for _, m := range r.members() {
		if m.ID != r.info.self.ID {
			listed = append(listed, m.RaftAddr)
		}
	}
	if len(listed) == 0 {
		stored = r.known.Addresses
	}
	addresses := r.recovery.met.list()
	for _, a := range slices.Concat(listed, r.cfg.Join, stored) {
		if !slices.Contains(addresses, a) {
			addresses = append(addresses, a)
		}
	}
	return addresses
}

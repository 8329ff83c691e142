package recovery

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// Survey holds the facts from which the source of a recovery is chosen.
type Survey struct {
	Reports  []Report
	Archives []Archive
}

// Report is the result of asking one address.
type Report struct {
	client.Survivors
	Address  string
	PeerPort bool
	// MayOnlyLearn is set if the node's certificate does not support a claim to be a voter.
	MayOnlyLearn bool
	// Err is set if there was no report. Running is then set if a node that may be part of a quorum has responded.
	Err     error
	Running bool
}

// FromVoter reports whether a voter has made the report.
func (r *Report) FromVoter() bool {
	return !r.MayOnlyLearn && slices.ContainsFunc(r.Members, func(m command.Standing) bool { return m.ID == r.Node && m.Voter })
}

// BestFencedVoter returns the fenced voter with the most complete log, among those that have responded themselves.
func (s *Survey) BestFencedVoter() (best command.Standing, found bool) {
	for _, r := range s.Reports {
		for _, m := range r.Members {
			fencedVoter := m.ID == r.Node && m.Fenced && r.FromVoter()
			if fencedVoter && (!found || command.CompareLogs(m, best) > 0) {
				best, found = m, true
			}
		}
	}
	return best, found
}

// Archive describes a backup, a journal or a snapshot file.
type Archive struct {
	Location string
	// Chosen is set if the operator has named it.
	Chosen bool `json:",omitempty"`
	Last   command.PointInTime
	// Members lists the members at Last, if the data has been read.
	Members []command.Member `json:"-"`
	// MovedTo is the location at which the backup continues.
	MovedTo string `json:",omitempty"`
	// Problem says why it cannot be read.
	Problem string `json:",omitempty"`
}

// Surveyor finds the nodes that still respond, and the backups and journals that can still be read.
type Surveyor struct {
	// Addresses are client ports, which AskClientPort queries. Advertised returns the address under which an
	// advertised client port may be used.
	Addresses     []string
	AskClientPort func(ctx context.Context, address string) Report
	Advertised    func(address string) (_ string, ok bool)
	// Voters are peer ports, which AskPeerPort queries.
	Voters      []string
	AskPeerPort func(ctx context.Context, address string) Report
	// Chosen and Locations are the backups and journals that the operator and the configuration name.
	Chosen, Locations []string
	Inspect           func(ctx context.Context, location string) Archive
}

// askTimeout allows for a node that waits for its own queries over slow links.
const askTimeout = 15 * time.Second

// AskNodes asks the given addresses, and then the other members that their reports or the given backups name.
func (s *Surveyor) AskNodes(ctx context.Context, archives []Archive) []Report {
	reports := s.ask(ctx, s.Addresses, s.Voters)
	var addresses, peers []string
	for _, r := range reports {
		for _, m := range r.Members {
			responded := slices.ContainsFunc(reports, func(r Report) bool { return r.Node == m.ID && !r.PeerPort })
			if a, ok := s.Advertised(r.ClientAddresses[m.ID]); ok && !responded && !slices.Contains(s.Addresses, a) {
				addresses = append(addresses, a)
			}
			if len(s.Voters) > 0 && !responded && !slices.Contains(s.Voters, m.Address) {
				peers = append(peers, m.Address)
			}
		}
	}
	for _, a := range archives {
		for _, m := range a.Members {
			if len(s.Voters) > 0 && a.Problem == "" && !slices.Contains(s.Voters, m.RaftAddr) {
				peers = append(peers, m.RaftAddr)
			}
		}
	}
	for _, r := range s.ask(ctx, addresses, peers) {
		r.Running = false // a remote member with a fault must not prevent a recovery
		reports = append(reports, r)
	}
	return reports
}

func (s *Surveyor) ask(ctx context.Context, addresses, peers []string) []Report {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	addresses, peers = distinct(addresses), distinct(peers)
	reports := make([]Report, len(addresses)+len(peers))
	var asked sync.WaitGroup
	for i, address := range slices.Concat(addresses, peers) {
		ask, isPeer := s.AskClientPort, i >= len(addresses)
		if isPeer {
			ask = s.AskPeerPort
		}
		asked.Go(func() {
			reports[i] = ask(ctx, address)
			reports[i].Address, reports[i].PeerPort = address, isPeer
		})
	}
	asked.Wait()
	return reports
}

// FindArchives inspects the given locations, and the backup that a voter reports. It only lists those that a learner, a journal's
// writer or another backup names, because they must not decide where the operator's credentials are sent, or what is restored.
func (s *Surveyor) FindArchives(ctx context.Context, reports []Report) (found []Archive) {
	queue := slices.Concat(s.Chosen, s.Locations)
	for _, r := range reports {
		if r.FromVoter() && len(r.Locations) > 0 {
			queue = append(queue, r.Locations[0])
		}
	}
	trusted := len(queue)
	for _, r := range reports {
		queue = append(queue, r.Locations...)
	}
	seen := map[string]bool{"": true}
	for i := 0; i < len(queue); i++ {
		name := strings.TrimSuffix(strings.TrimPrefix(queue[i], "file://"), "/")
		if seen[name] {
			continue
		}
		seen[name] = true
		a := Archive{Problem: "not opened; give it as --from if you trust it"}
		if i < trusted {
			a = s.Inspect(ctx, queue[i])
		}
		a.Location, a.Chosen = queue[i], i < len(s.Chosen)
		if a.MovedTo != "" && !a.Chosen && a.Problem == "" {
			a.Problem = "the backup has moved to " + a.MovedTo
		}
		found, queue = append(found, a), append(queue, a.MovedTo)
	}
	return found
}

func distinct(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

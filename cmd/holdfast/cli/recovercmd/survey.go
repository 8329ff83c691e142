package recovercmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/restorecmd"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/recovery"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/transport"
)

const (
	// leaderLossTimeout is how long members may take to notice that their leader is lost.
	leaderLossTimeout = 20 * time.Second
	pollInterval      = 200 * time.Millisecond
	// openTimeout limits the wait for a location that the operator has not named, which may be lost with the home site.
	openTimeout = 30 * time.Second
)

// openSurveyor connects r.surveyor to the addresses and locations in the flags and the configuration.
func (r *run) openSurveyor() (func(), error) {
	_, addresses, err := r.conn.Secure()
	if err != nil {
		return nil, err
	}
	s := &r.surveyor
	s.AskClientPort, s.Advertised, s.Inspect, s.Chosen = r.askClientPort, r.advertised, r.inspect, r.from
	if r.config == nil || r.cmd.Flags().Changed("http-addr") {
		s.Addresses, r.home = addresses, r.conn.FindHome(r.cmd.Context(), 0)
	}
	if r.config == nil {
		return func() {}, nil
	}
	cfg := r.config
	if initial := cfg.ACL.Initial; initial != nil && initial.Backup != nil {
		s.Locations = []string{initial.Backup.To}
	}
	scratch, err := os.MkdirTemp("", "holdfast-recover-") // the data directory must stay as it is
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(r.cmd.Context())
	release := func() { cancel(); _ = os.RemoveAll(scratch) }
	t, err := agent.OpenNonMember(ctx, agent.Config{Node: cfg.Node, Site: cfg.Site, DataDir: scratch, Role: cfg.Role, Raft: "127.0.0.1:0", TLS: cfg.TLS},
		datadir.NewIdentity(cfg.Node, cfg.Site))
	if err != nil {
		release()
		return nil, err
	}
	s.Voters = append([]string{cfg.AdvertiseRaft}, cfg.Join...)
	s.AskPeerPort = func(ctx context.Context, address string) recovery.Report { return askPeerPort(ctx, t, address) }
	return func() { _ = t.Close(); release() }, nil
}

// askNodes surveys the nodes, until their reports agree on which voters run.
func (r *run) askNodes() error {
	ctx := r.cmd.Context()
	for began := time.Now(); ; {
		r.survey.Reports = r.surveyor.AskNodes(ctx, r.result.Archives)
		err := cmp.Or(context.Cause(ctx), r.assess())
		if r.home != nil && !r.result.Quorum { // a real recovery needs the learners themselves
			r.home = nil
			continue
		}
		if err != nil {
			return err
		}
		unseen := r.result.UnseenVoters()
		if r.result.Quorum || len(unseen) == 0 {
			return nil
		}
		if time.Since(began) > leaderLossTimeout || !retry.Sleep(ctx, pollInterval) {
			return problem.New("stop those voters, or repair the network",
				"%w, because some members still reach %s", recovery.ErrUnknownQuorum, strings.Join(unseen, ", "))
		}
	}
}

func (r *run) assess() (err error) {
	if r.result.Situation, err = recovery.Assess(r.survey); err != nil {
		return problem.New("check the addresses, the token and the cluster secret, or stop that node", "%w", err)
	}
	return nil
}

func (r *run) advertised(address string) (string, bool) {
	given := r.conn.Given()
	address, ok := given.Advertised(address)
	return address, ok && len(r.surveyor.Addresses) > 0 && !(r.conn.Authenticates() && cliutil.ExposesToken(address, given))
}

// open returns a client for the given addresses.
func (r *run) open(addresses ...string) (*client.Client, error) {
	conn := r.conn
	conn.Addresses = addresses
	return conn.Open()
}

// addressOf returns the client port at which a member has responded, or "".
func (r *run) addressOf(id string) string { return r.reportOf(id).Address }

func (r *run) reportOf(id string) (found recovery.Report) {
	for _, report := range r.survey.Reports {
		if report.Node == id && !report.PeerPort && !route.Encrypted(found.Address) {
			found = report
		}
	}
	return found
}

func (r *run) askClientPort(ctx context.Context, address string) (report recovery.Report) {
	remote := r.home.Withholds(ctx, address)
	relayed := remote != nil && !remote.Promoted
	if relayed {
		address = remote.Via
	}
	c, err := r.open(address)
	if err != nil {
		return recovery.Report{Err: err}
	}
	defer c.Close()
	if relayed {
		report.Err = remote.Err
		if report.Err == nil {
			report.Survivors, _, report.Err = c.SurvivorsAt(ctx, remote.ID)
			report.Node, report.MayOnlyLearn = remote.ID, true
		}
		return report
	}
	report.Survivors, _, report.Err = c.Survivors(ctx)
	if _, responded := errors.AsType[*client.Error](report.Err); responded {
		leader, _, _ := c.Leader(ctx)
		report.Running = leader != ""
	}
	report.MayOnlyLearn = report.FromVoter() && !r.mayBeVoter(ctx, address)
	return report
}

// mayBeVoter checks the role in the certificate of a client port. If the certificate has none, the node's own report counts.
func (r *run) mayBeVoter(ctx context.Context, address string) bool {
	conn := r.conn
	conn.Addresses = []string{address}
	conf, _, err := conn.Secure()
	if err != nil || !route.Encrypted(address) {
		return err == nil
	}
	c, err := (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", strings.TrimSuffix(strings.TrimPrefix(address, "https://"), "/"))
	if err != nil {
		return false
	}
	defer c.Close()
	name, err := pki.NameOf(c.(*tls.Conn).ConnectionState().PeerCertificates[0])
	return err != nil || name.Role.MayVote()
}

func askPeerPort(ctx context.Context, t *transport.Transport, address string) (report recovery.Report) {
	peer, err := t.Identify(ctx, address)
	if err != nil || peer.ClusterID == "" {
		return recovery.Report{Err: err, Running: err != nil && !isSilence(err)}
	}
	answer, err := t.CallAddr(ctx, address, peerproto.MethodRecoveryReport, []byte("{}"))
	if err == nil {
		err = json.Unmarshal(answer, &report.Survivors)
	}
	report.Err, report.Running, report.MayOnlyLearn = err, err != nil, peer.MayOnlyLearn
	return report
}

// isSilence reports whether a connection has failed without a response, and not in a check of certificates.
func isSilence(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "remote error"
	}
	_, ok := errors.AsType[net.Error](err)
	return ok || errors.Is(err, io.EOF)
}

// inspect finds the end of a backup or journal. A rebuild or a dry run also reads its data, which checks the files and the key.
func (r *run) inspect(ctx context.Context, location string) (a recovery.Archive) {
	files, named := r.files, slices.Contains(r.from, location)
	files.Location = location
	if files.IsSnapshotFile() {
		return r.inspectFile(files)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.AfterFunc(openTimeout, cancel)
	if named {
		limit.Stop()
	}
	reader, err := files.Open(ctx)
	limit.Stop()
	if err != nil {
		return recovery.Archive{Problem: err.Error()}
	}
	defer reader.Close()
	p, err := reader.Newest()
	if named && r.revision > 0 {
		p, err = reader.AtRevision(ctx, r.revision)
	}
	if err == nil && (r.dryRun || r.config != nil) {
		a.Members, err = reader.Members(ctx, p)
	}
	if err != nil {
		a.Problem = backupcmd.WithKeyRemedy(err).Error()
	}
	a.Last = p.Moment
	if p.Span != nil {
		a.Last.Cluster, a.Last.Epoch = p.Span.Last.Cluster, p.Span.Timeline.Epoch
	}
	if d := reader.DepartureFrom(p.Span); d != nil {
		a.MovedTo = d.To
	}
	return a
}

func (r *run) inspectFile(file backupcmd.JournalFlags) recovery.Archive {
	if stat, err := os.Stat(file.Location); err != nil || !stat.Mode().IsRegular() {
		return recovery.Archive{Problem: "it cannot be read twice; save it to a file"}
	}
	info, err := restorecmd.InspectFile(r.cmd, file)
	switch {
	case err != nil:
		return recovery.Archive{Problem: err.Error()}
	case !info.Covers(""):
		return recovery.Archive{Problem: "it holds only the keys under " + info.Prefix}
	}
	last := command.PointInTime{Cluster: command.ShortID(info.Cluster), Epoch: max(info.Origin.Epoch, 1), Revision: info.Revision, Time: info.Wall}
	return recovery.Archive{Last: last, Members: info.Origin.Members}
}

// findArchives completes the survey with the backups and journals. A new host may learn only from them of a site that has been promoted.
func (r *run) findArchives() error {
	r.survey.Archives = r.surveyor.FindArchives(r.cmd.Context(), r.survey.Reports)
	if err := r.assess(); err != nil || r.config == nil || r.result.Quorum {
		return err
	}
	return r.askNodes()
}

// findWriter sets result.StillWritten if a working cluster writes to a backup or journal that has reached the given epoch.
func (r *run) findWriter(epoch uint64) {
	archives := r.result.Archives
	writers, errs := make([]string, len(archives)), make([]error, len(archives))
	var asked sync.WaitGroup
	for i, a := range archives {
		store, err := journal.Locate(a.Location)
		if err == nil && !lost.IsFile(a.Location) && a.Last.Cluster == r.result.Cluster && a.Last.Epoch >= epoch {
			asked.Go(func() { writers[i], errs[i] = journal.RollCall(r.cmd.Context(), store) })
		}
	}
	asked.Wait()
	for i, a := range archives {
		if errs[i] != nil {
			cliutil.Warnf(r.cmd, "cannot ask whether a cluster still writes %s, so check that yourself: %v", a.Location, errs[i])
		} else if writers[i] != "" {
			r.result.StillWritten, r.writer = a.Location, writers[i]
		}
	}
}

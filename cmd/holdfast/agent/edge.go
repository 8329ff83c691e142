package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/edge"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// edgeRun is the run of an edge. It shares its identity, ports and certificates with the run of a
// member, but has no Raft log, state or transport.
type edgeRun struct {
	*nodeRun
	replica *edgedb.Replica
	edge    *edge.Edge
	// erase is set if the replica must be deleted when the run ends.
	erase bool
	// identityUnsaved is set if the identity was taken from the replica, and has not been stored.
	identityUnsaved bool
	// vanished is set once the loss of the data directory has been logged.
	vanished atomic.Bool
	saving   sync.Mutex // held while the list of siblings is written
}

// runEdge runs an edge until ctx is cancelled or the cluster removes it.
func runEdge(ctx context.Context, cfg Config, host Host, rec *recovery) (err error) {
	if host.Loggers == nil {
		host.Loggers = NewLoggers(cfg, host) // they keep the recent log
	}
	r := &edgeRun{nodeRun: newNodeRun(ctx, cfg, host, rec)}
	defer func() {
		r.cancel()
		r.background.Wait()
		err = r.closeParts()
	}()
	if r.start(r.listenForClients, r.identify, r.loadMembers, r.checkAddresses,
		r.obtainCertificate, r.openDir, r.openReplica, r.checkMissingCertificate, r.newEdge) {
		r.serve()
	}
	return r.err
}

// identify loads or creates the edge's identity. If both copies are lost, it takes the identity from
// the replica, and opens the data directory to do so.
func (r *edgeRun) identify() error {
	path := r.cfg.DataDir
	if err := r.startup.step("inspect the data directory", func() (err error) {
		if datadir.LacksIdentity(path) && edgedb.Exists(path) {
			r.dir, err = datadir.OpenLostEdge(path, r.identityInReplica, r.log)
		}
		return err
	}); err != nil {
		return err
	}
	if r.dir == nil {
		return r.nodeRun.identify()
	}
	r.closers = append(r.closers, func() { r.keepFirst(r.dir.Close()) })
	id := r.dir.Identity()
	r.log.Warn(datadir.IdentityFile+" and its spare copy are missing or corrupt; using the identity in the replica, and restoring them if the disk allows",
		"id", id.ID)
	r.info.identity, r.info.self, r.identityUnsaved = id, selfOf(r.cfg, id.ID), true
	return r.loadClock()
}

// identityInReplica returns the identity with which the replica lists this edge.
func (r *edgeRun) identityInReplica() (id datadir.Identity, err error) {
	cfg := r.cfg
	replica, err := edgedb.Open(cfg.DataDir, r.log.Named("store"))
	if err != nil {
		return id, fmt.Errorf("open the replica: %w", err)
	}
	defer func() { _ = replica.Close() }() // openReplica reports the problems of the disk
	view, err := replica.View()
	if err != nil {
		return id, err
	}
	defer view.Close()
	record, _ := command.ReadEdge(view, cfg.Node) // an unreadable record describes no edge
	if record.ID == "" || record.Site != cfg.Site {
		return id, problem.New("check --node and --site, or move the data directory away to join as a new edge"+command.KeepDataDir,
			"data directory %s has no intact %s, and its replica lists no edge %s at site %s", cfg.DataDir, datadir.IdentityFile, cfg.Node, cfg.Site)
	}
	id = datadir.NewEdgeIdentity(cfg.Node, cfg.Site)
	id.ID, id.Starts = record.ID, 1
	return id, nil
}

// openDir opens the data directory, unless identify has done so. An edge keeps no reserve of disk
// space, because it can always fetch its data again.
func (r *edgeRun) openDir() error {
	if r.dir != nil {
		return nil
	}
	if err := r.startup.step("open the data directory", func() (err error) {
		r.dir, err = datadir.Open(r.cfg.DataDir, r.info.identity, r.log)
		return err
	}); err != nil {
		return err
	}
	r.closers = append(r.closers, func() { r.keepFirst(r.dir.Close()) })
	return nil
}

func (r *edgeRun) keepFirst(err error) {
	if r.err == nil {
		r.err = err
	}
}

func (r *edgeRun) openReplica() error {
	if err := r.startup.step("open the replica", func() (err error) {
		r.replica, err = edgedb.Open(r.dir.Path(), r.log.Named("store"))
		return err
	}); err != nil {
		return fmt.Errorf("open the replica: %w", err)
	}
	r.info.replica.Store(r.replica)
	r.closers = append(r.closers, func() {
		r.keepFirst(r.replica.Close())
		if !r.erase {
			return
		}
		if err := errors.Join(eraseSetAside(r.cfg.DataDir), r.replica.Erase(), pki.EraseKeyCopy(r.certificatesDir())); err != nil {
			r.log.Error("cannot delete this edge's data; delete the data directory", "error", err)
		} else {
			r.log.Warn("deleted this edge's data, because the cluster has removed the edge")
		}
	})
	return nil
}

// newEdge opens the peer port, and creates the edge and the HTTP API on top of it.
func (r *edgeRun) newEdge() error {
	cfg, self := r.cfg, r.info.self
	listen, dial := r.peerNetwork()
	conns := &peerConns{}
	listener, err := listen(cfg.Raft)
	if err != nil {
		return addressProblem("--raft", cfg.Raft, err)
	}
	// A start that failed here has created the data directory, so only the replica shows that there is data.
	if err := r.tolerateAbsent(r.replica.State().Head.Revision > 0); err != nil {
		_ = listener.Close()
		return err
	}
	r.background.Go(func() { r.enforcePeerRules(conns) })
	if err := r.dir.CountStart(); err != nil {
		r.log.Debug("cannot count this start", "error", err)
	} else {
		r.identityUnsaved = false
	}
	r.edge = edge.New(edge.Config{
		Self:       command.EdgeRecord{ID: self.ID, Name: self.Name, Site: self.Site, Address: self.RaftAddr, HTTP: self.HTTPAddr, Version: self.Version},
		Datacenter: cfg.Datacenter, Join: cfg.Join, Known: r.known, Replica: r.replica,
		Listener: conns.listener(listener), Dial: conns.dialer(dial), HasCertificate: r.certificates.present,
		Paused: r.info.identity.Paused, SavePaused: r.dir.SetPaused, Faults: r.hostFaults, Health: r.hostHealth,
		Siblings: r.loadSiblings(), SaveSiblings: r.saveSiblings, SetAside: r.setLossAside,
		KeepReplica: func() { keepReplica(r.log, r.replica.Path()) }, SetAsideFiles: r.serveSetAside,
		RecentLog: r.host.Loggers.recent.last, ReplicaStatus: func() command.ReplicaStatus { return apiEdge{r.edge, r}.ReplicaStatus() },
		VerifyPeriod: cfg.ScrubPeriod, AskLeader: cfg.AskLeader, HomeClock: r.clock(), Clock: r.host.Clock, Log: r.log,
	})
	r.monitor = &health.Monitor{Node: apiEdge{r.edge, r}, Ask: r.askUpstream}
	view := func() (command.View, error) { return r.replica.View() }
	r.api = r.newAPI(apiEdge{r.edge, r}, view, http.Config{
		Edges:    r.edge,
		Edge:     r.edge,
		HoldBack: r.edge.HoldBack,
	})
	http.AddMetrics(r.api, func() nodestatus.Disk { return r.edge.Status().Disk }, diskFaultMetrics)
	http.AddMetrics(r.api, func() *edgeRun { return r }, edgeMetrics)
	r.addFeatures()
	return nil
}

// serve follows the cluster and serves clients until the edge has to stop. Requests that are under
// way may still use the upstream, so the API stops first.
func (r *edgeRun) serve() {
	r.keepTime(r.edge, time.Unix(0, r.replica.State().Head.Wall), r.replica.LastFresh())
	r.background.Go(func() {
		r.storeMembers(func() (command.Cluster, []command.Member) {
			info := r.replica.State().Cluster()
			return info.Cluster, info.Members
		})
	})
	r.dirFaults.start(r.ctx, resourceWatchPeriod, r.edgeDirFaults)
	r.resources.start(r.ctx, resourceWatchPeriod, r.scarceResources)
	following, stopFollowing := context.WithCancel(context.Background())
	followed, served := make(chan error, 1), make(chan error, 1)
	r.background.Go(func() { followed <- r.edge.Run(following) })
	defer stopFollowing()
	r.background.Go(func() { r.monitor.Run(r.ctx) })
	go func() { served <- r.api.Serve(r.clients.Release()) }()
	r.log.Info("node is up", "id", r.info.self.ID, "site", r.cfg.Site, "role", r.cfg.Role,
		"http", r.cfg.AdvertiseHTTP, "raft", r.cfg.AdvertiseRaft, "version", r.cfg.Version)
	if r.host.Serving != nil {
		defer r.host.Serving(r.edge.Status)()
	}
	select {
	case <-r.ctx.Done():
		r.log.Info("stopping", "cause", stopCause(r.ctx))
	case r.err = <-served:
	case r.err = <-r.confirmAuth():
	case err := <-followed:
		r.rejected(err)
	case err := <-r.certificates.removed():
		r.rejected(err)
	}
	bounded, cancel := context.WithTimeout(context.Background(), requestsLimit)
	defer cancel()
	if err := r.api.Shutdown(bounded); err != nil {
		r.log.Warn("some requests were interrupted by the shutdown", "error", err)
	}
}

// rejected records that the run ends because the cluster has rejected the edge for good.
func (r *edgeRun) rejected(err error) {
	r.erase = errors.Is(err, command.ErrRemoved)
	r.err = problem.New("to add this host again, start it with an empty --data-dir", "%w", err)
}

// loadSiblings returns the list that saveSiblings has stored. The list is only a hint, so a file that
// is missing or corrupt gives an empty one.
func (r *edgeRun) loadSiblings() (records []command.EdgeRecord) {
	if b, err := os.ReadFile(filepath.Join(r.cfg.DataDir, datadir.SiblingsFile)); err != nil || json.Unmarshal(b, &records) != nil {
		return nil
	}
	return records
}

// saveSiblings stores the list of the site's edges apart from the replica.
func (r *edgeRun) saveSiblings(records []command.EdgeRecord) {
	b, _ := json.Marshal(records) // plain fields cannot fail to encode
	path := filepath.Join(r.cfg.DataDir, datadir.SiblingsFile)
	r.saving.Lock()
	defer r.saving.Unlock()
	if err := atomicfile.Write(path, path+".tmp", b, datadir.FileMode); err != nil {
		r.log.Debug("cannot store the list of the site's edges", "error", err)
	}
}

// enforcePeerRules closes the edge's connections that --allow-nodes or the cluster's TLS setting no
// longer allow. It returns when the run ends.
func (r *edgeRun) enforcePeerRules(conns *peerConns) {
	if r.host.Access == nil && r.certificates == nil {
		return // neither can change
	}
	retry.Every(r.ctx, tlsSyncPeriod, func() {
		needsTLS := r.certificates != nil && !r.certificates.plainAllowed()
		conns.drop(func(c *peerConn) bool { return !r.ranges.admits(c.RemoteAddr()) || (needsTLS && !c.encrypted()) })
	})
}

// apiEdge is an edge as the HTTP API sees it.
type apiEdge struct {
	*edge.Edge
	run *edgeRun
}

func (a apiEdge) Status() nodestatus.NodeStatus {
	return a.run.certificates.explainStatus(a.Edge.Status())
}

func (a apiEdge) ReplicaStatus() command.ReplicaStatus {
	status := a.Edge.ReplicaStatus()
	status.Health.Conditions = slices.Concat(status.Health.Conditions, a.run.hostFaults(), a.run.resources.result())
	status.ClockProblem, status.Problem = a.run.clock().Problem(), a.run.portProblem()
	if c := a.run.certificates; c != nil {
		status.TLS, status.Degraded = new(c.state()), c.explain(status.Degraded)
	}
	return status
}

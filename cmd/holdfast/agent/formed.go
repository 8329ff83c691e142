package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// initialBackupTimeout is how long an unreachable backup location may delay a start without data.
	initialBackupTimeout = 5 * time.Second
	// formedPeriod is how often a voter without data checks whether it has become a member.
	formedPeriod = 50 * time.Millisecond
	// joinOnlyLogPeriod is how often such a voter repeats why it forms no cluster.
	joinOnlyLogPeriod = 30 * time.Second
)

// formedMarkerText explains a marker to the operator. The node looks only at the file's name.
const formedMarkerText = `This node's configuration has formed a Holdfast cluster. Keep this file: it stops
a voter that starts without its data from forming a second, empty cluster.
`

// formedMarker returns the path of the marker in dir. Another initial token has another marker.
func (r *nodeRun) formedMarker(dir string) string {
	return filepath.Join(dir, fmt.Sprintf("cluster-formed-%.12s", r.cfg.ACL.Initial.TokenHash))
}

// formOnlyOnce keeps a configuration with an initial token from forming a second cluster, which would be
// empty and accept that token again. A voter that has promised to join a cluster has that cluster's ID,
// so it can still complete a formation that a crash has interrupted.
func (r *nodeRun) formOnlyOnce() error {
	if r.cfg.ACL.Initial == nil || r.cfg.BootstrapExpect == 0 || r.info.identity.ClusterID != "" {
		return nil
	}
	evidence, forNewCluster := r.evidenceOfCluster()
	if r.ctx.Err() != nil {
		return errStopped
	}
	if evidence == "" {
		return nil
	}
	remedy := "mount the volume with the data, or run holdfast recover if the cluster is lost; for a new cluster, " + forNewCluster
	cause := fmt.Sprintf("data directory %s has no data, but %s shows that a cluster has already formed", r.cfg.DataDir, evidence)
	if len(r.cfg.Join) == 0 {
		return problem.New(remedy+"; to join a running cluster, replace bootstrap-expect with join", "%s", cause)
	}
	r.cfg.BootstrapExpect = 0
	r.joinOnly = problem.New("if no other voter has its data, "+remedy, "%s", cause)
	return nil
}

func (r *nodeRun) startedWithoutData() bool {
	return r.joinOnly != nil && r.state.Head().Cluster.ID == ""
}

// explainJoinOnly adds command.StartedWithoutData to the status of a voter that waits because of r.joinOnly.
func (r *nodeRun) explainJoinOnly(s nodestatus.NodeStatus) nodestatus.NodeStatus {
	if s.NotReadyBecause != "" && r.startedWithoutData() {
		s.NotReadyBecause = command.StartedWithoutData + "; " + s.NotReadyBecause
	}
	return s
}

// evidenceOfCluster names the marker or backup that an earlier cluster has left, and says how to
// get a new cluster nevertheless. Both are empty if it finds neither.
func (r *nodeRun) evidenceOfCluster() (evidence, forNewCluster string) {
	for _, dir := range r.cfg.MarkerDirs {
		if _, err := os.Stat(r.formedMarker(dir)); err == nil {
			return "the file " + r.formedMarker(dir), "run holdfast init again, with an empty backup location if you use one"
		}
	}
	settings := r.cfg.ACL.Initial.Backup
	if settings == nil {
		return "", ""
	}
	ctx, cancel := context.WithTimeout(r.ctx, initialBackupTimeout)
	defer cancel()
	found, err := backup.Exists(ctx, settings.To)
	if err != nil {
		r.log.Warn("cannot check whether --initial-backup holds the backup of an earlier cluster; assuming that it does not", "error", err)
	}
	if !found {
		return "", ""
	}
	return "the backup in " + settings.To, "set initial-backup to an empty location"
}

// recordFormation writes the marker once the node is a member.
func (r *nodeRun) recordFormation() {
	if r.cfg.ACL.Initial == nil || !r.awaitCluster() || len(r.cfg.MarkerDirs) == 0 {
		return
	}
	path := r.formedMarker(r.cfg.MarkerDirs[0])
	if _, err := os.Stat(path); err == nil {
		return
	}
	// Several nodes may share the directory, so each has its own temporary file.
	if err := atomicfile.Write(path, path+"."+r.cfg.Node, []byte(formedMarkerText), 0o600); err != nil {
		r.log.Warn("cannot record that the cluster has formed, so voters that lose their data could form an empty one; create the file yourself, with any content",
			"file", path, "error", err)
	}
}

// awaitCluster waits until the node's state belongs to a cluster, and logs r.joinOnly meanwhile.
// It returns false if the run ends first.
func (r *nodeRun) awaitCluster() bool {
	var logged time.Time
	for r.state.Head().Cluster.ID == "" {
		if r.joinOnly != nil && time.Since(logged) >= joinOnlyLogPeriod {
			r.log.Warn("waiting to join the existing cluster instead of forming a new one", "because", r.joinOnly)
			logged = time.Now()
		}
		if !retry.Sleep(r.ctx, formedPeriod) {
			return r.state.Head().Cluster.ID != ""
		}
	}
	return true
}

package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// keptEnded is the length of command.SettingEndedJobs.
const keptEnded = 64

// endedJobs is the content of that setting.
type endedJobs struct {
	jobs     []command.Job
	revision uint64
}

func readEnded(v command.View) (e endedJobs, err error) {
	var value []byte
	value, e.revision, err = v.Setting(command.SettingEndedJobs)
	_ = json.Unmarshal(value, &e.jobs) // the next removal replaces an invalid list
	return e, err
}

// remove deletes a job. It remembers one after which the stores differ on purpose.
func (m *Manager) remove(ctx context.Context, r *record) error {
	s := &r.Spec
	differ := s.Kind == command.JobMirror || s.Kind == command.JobSend && (len(s.Except) > 0 || s.Mode == command.ModeMove)
	if err := m.change(ctx, r.removal()...); err != nil || !differ || len(s.Keys) > 0 {
		return err
	}
	job := endedJob(*s, r.Created, r.Stores.Clusters())
	var err error = errChanged
	for err == errChanged {
		var e endedJobs
		if e, err = read(ctx, m.Node, command.ReadConsistent, readEnded); err == nil {
			value := bytesutil.MustJSON(append(e.jobs[max(0, len(e.jobs)+1-keptEnded):], job))
			err = m.change(ctx, command.SettingChange{Name: command.SettingEndedJobs, Value: value, CAS: true, Index: e.revision})
		}
	}
	if err != nil {
		m.Log.Warn("cannot remember a removed job, so later jobs are not compared with it", "job", s.ID, "error", err)
	}
	return nil
}

func endedJob(spec command.JobSpec, created time.Time, clusters []string) command.Job {
	spec.To, spec.Owner = slices.Clone(spec.To), command.Endpoint{}
	for _, e := range endpoints(&spec) {
		e.CA = ""
	}
	return command.Job{JobSpec: spec, Created: created, Clusters: clusters, Ended: true, JobProgress: command.JobProgress{State: command.JobDone}}
}

// Ended returns the jobs that remove has remembered, and a job for each mirror that this cluster has released as its target.
func (m *Manager) Ended(ctx context.Context) ([]command.Job, error) {
	return read(ctx, m.Node, command.ReadConsistent, func(v command.View) ([]command.Job, error) {
		e, err := readEnded(v)
		released, _, releasedErr := command.ReadReleasedMirrors(v)
		for _, r := range released {
			spec := command.JobSpec{ID: r.ID, Kind: command.JobMirror, From: r.Owner, To: []command.Endpoint{{Prefix: r.Prefix}}, Except: r.Except}
			e.jobs = append(e.jobs, endedJob(spec, r.At, []string{r.OwnerCluster, v.Cluster().ID}))
		}
		return e.jobs, cmp.Or(err, releasedErr)
	})
}

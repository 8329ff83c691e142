package jobs

import (
	"bytes"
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

// maxRemembered limits the encoded size of a job that a client adds to that setting.
const maxRemembered = 8 << 10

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

// remove deletes a job. It remembers one after which the stores differ on purpose, and any send that confirms
// later ones: the first that overwrites keys between two stores, or follows a recovery, may need a confirmation.
func (m *Manager) remove(ctx context.Context, r *record) error {
	s := &r.Spec
	revision, _ := read(ctx, m.Node, command.ReadStale, func(v command.View) (uint64, error) { return v.Revision(), nil })
	matters := leavesDifferences(s) || s.Kind == command.JobSend && (s.Overwrites() || revision >= command.MinJump)
	if err := m.change(ctx, r.removal()...); err != nil || !matters || len(s.Keys) > 0 {
		return err
	}
	if err := m.remember(ctx, endedJob(*s, r.Created, r.Stores.Clusters())); err != nil {
		m.Log.Warn("cannot remember a removed job, so later jobs are not compared with it", "job", s.ID, "error", err)
	}
	return nil
}

func leavesDifferences(s *command.JobSpec) bool {
	return s.Kind == command.JobMirror || s.Kind == command.JobSend && (len(s.Except) > 0 || s.Mode == command.ModeMove)
}

// Remember adds a send that a client has run by itself to the ended jobs.
func (m *Manager) Remember(ctx context.Context, spec command.JobSpec) (command.Job, error) {
	if err := Complete(&spec); err != nil {
		return command.Job{}, err
	}
	job := endedJob(spec, time.Now().UTC(), nil)
	if spec.Kind != command.JobSend || len(spec.Keys) > 0 || len(bytesutil.MustJSON(job)) > maxRemembered {
		return command.Job{}, command.ErrInvalidJob.With("only a send of a prefix can be remembered, in at most %d bytes", maxRemembered)
	}
	return job, m.remember(ctx, job)
}

// remember appends job to the ended jobs. It drops an equal one, so that a scheduled job does not displace all others.
func (m *Manager) remember(ctx context.Context, job command.Job) error {
	for {
		e, err := read(ctx, m.Node, command.ReadConsistent, readEnded)
		if err != nil {
			return err
		}
		e.jobs = slices.DeleteFunc(e.jobs, func(o command.Job) bool {
			o.ID, o.Created, o.Reason = job.ID, job.Created, job.Reason
			return bytes.Equal(bytesutil.MustJSON(o), bytesutil.MustJSON(job))
		})
		if e.jobs = append(e.jobs, job); len(e.jobs) > keptEnded {
			i := max(0, slices.IndexFunc(e.jobs, func(o command.Job) bool { return !leavesDifferences(&o.JobSpec) }))
			e.jobs = slices.Delete(e.jobs, i, i+1)
		}
		value := bytesutil.MustJSON(e.jobs)
		if err := m.change(ctx, command.SettingChange{Name: command.SettingEndedJobs, Value: value, CAS: true, Index: e.revision}); err != errChanged {
			return err
		}
	}
}

func endedJob(spec command.JobSpec, created time.Time, clusters []string) command.Job {
	spec.To, spec.Owner = slices.Clone(spec.To), command.Endpoint{}
	for _, e := range endpoints(&spec) {
		e.CA, e.Credentials = "", command.Credentials{}
	}
	return command.Job{JobSpec: spec, Created: created, Clusters: clusters, Ended: true, JobProgress: command.JobProgress{State: command.JobDone}}
}

// Ended returns the remembered jobs, and a job for each mirror that this cluster has released as its target.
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

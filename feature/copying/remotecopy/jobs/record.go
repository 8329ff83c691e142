package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// record is the replicated definition of a job. Its exported fields are stored as JSON.
type record struct {
	Spec    command.JobSpec // without credentials
	Created time.Time
	// Author is the identity whose permissions the job has in this cluster.
	Author      command.Author
	Credentials sealed                `json:",omitzero"`
	Stores      remotecopy.Identities `json:",omitempty"`
	// Mirror is the ID under which the target stores the mirror.
	Mirror         string `json:",omitempty"`
	Paused, Switch bool
	// The losses of a switchover are accepted if StatesLosses is set and RefusesLosses is not. Records from before
	// protocol version 11 lack StatesLosses.
	StatesLosses  bool `json:"PauseLocks,omitempty"`
	RefusesLosses bool `json:"StrictSwitch,omitempty"`
	// KeepLocks is set unless the accepted losses include locks.
	KeepLocks bool `json:",omitempty"`
	// Replaced is set once a mirror with Spec.Replace has completed its first copy to Consul or etcd.
	Replaced bool `json:",omitempty"`
	// Order is a random ID that changes with each operator request, such as a pause or resume. The
	// task lease and the outcome each belong to one request.
	Order string

	revision, outcomeRevision uint64
	outcome                   outcome
}

// outcome is the stored result of the request identified by Order. State is empty until the job has
// finished or is paused.
type outcome struct {
	Order string
	command.JobProgress
}

func (r *record) leaseName() string { return "job/" + r.Spec.ID + "/" + r.Order }

// runnable reports whether the job should be running on some node.
func (r *record) runnable() bool { return !r.Paused && !r.outcome.State.Over() }

// job returns the API form of the record. The argument duties lists the task leases, from which job
// takes the progress that the lease holder has reported.
func (r *record) job(leases []command.TaskLease) command.Job {
	j := command.Job{JobSpec: r.Spec, Created: r.Created, Clusters: r.Stores.Clusters(), JobProgress: r.outcome.JobProgress}
	if !r.runnable() {
		return j
	}
	if i := slices.IndexFunc(leases, func(d command.TaskLease) bool { return d.Name == r.leaseName() }); i >= 0 {
		_ = json.Unmarshal(leases[i].Report, &j.JobProgress) // a new holder has not reported yet
		if !leases[i].Held {
			j.State = command.JobPending
			if j.Lag != nil {
				j.Lag.Changes, j.Lag.Seconds = -1, j.Lag.Seconds+leases[i].Silent.Seconds()
			}
		}
	}
	j.State = cmp.Or(j.State, command.JobPending)
	return j
}

func readRecord(v command.View, id string) (*record, error) {
	r := &record{}
	value, revision, err := v.Setting(command.SettingsOfJobs + id)
	if err != nil {
		return nil, err
	}
	r.revision = revision
	if revision == 0 {
		return nil, command.ErrJobNotFound.With("%q", id)
	}
	if err := json.Unmarshal(value, r); err != nil {
		return nil, fmt.Errorf("job %s: %w", id, err)
	}
	value, r.outcomeRevision, err = v.Setting(command.SettingsOfOutcomes + id)
	_ = json.Unmarshal(value, &r.outcome) // without a valid outcome, the job runs again
	return r, err
}

// readRecords returns all job records, oldest first.
func readRecords(v command.View) (all []*record, err error) {
	var ids []string
	if err := v.Settings(command.SettingsOfJobs, "", func(s command.Setting) bool {
		ids = append(ids, s.Name[len(command.SettingsOfJobs):])
		return true
	}); err != nil {
		return nil, err
	}
	for _, id := range ids {
		r, err := readRecord(v, id)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	slices.SortStableFunc(all, func(a, b *record) int { return a.Created.Compare(b.Created) })
	return all, nil
}

func (m *Manager) record(ctx context.Context, id string) (*record, error) {
	return command.ReadWith(ctx, m.Node, command.ReadConsistent, func(v command.View) (*record, error) { return readRecord(v, id) })
}

// newRequest gives the record a new request ID, and returns the setting changes that store the
// record and its progress.
func (r *record) newRequest(progress command.JobProgress) []command.SettingChange {
	r.Order = randomName()
	r.outcome = outcome{r.Order, progress}
	return []command.SettingChange{
		{Name: command.SettingsOfJobs + r.Spec.ID, Value: bytesutil.MustJSON(r), CAS: true, Index: r.revision},
		r.outcomeChange(progress),
	}
}

// outcomeChange returns the setting change that stores progress as the outcome of the record's
// request. The change fails if the outcome has been modified since the record was read.
func (r *record) outcomeChange(progress command.JobProgress) command.SettingChange {
	return command.SettingChange{
		Name:  command.SettingsOfOutcomes + r.Spec.ID,
		Value: bytesutil.MustJSON(outcome{r.Order, progress}),
		CAS:   true,
		Index: r.outcomeRevision,
	}
}

// saveReplaced sets Replaced in the stored record of a mirror, without restarting the job.
func (m *Manager) saveReplaced(ctx context.Context, rec *record) error {
	for {
		now, err := m.record(ctx, rec.Spec.ID)
		if err != nil || now.Replaced || !now.Created.Equal(rec.Created) {
			return err
		}
		now.Replaced = true
		err = m.change(ctx, command.SettingChange{Name: command.SettingsOfJobs + now.Spec.ID, Value: bytesutil.MustJSON(now), CAS: true, Index: now.revision})
		if err != errChanged {
			return err
		}
	}
}

func (r *record) removal() []command.SettingChange {
	return []command.SettingChange{
		{Name: command.SettingsOfJobs + r.Spec.ID, Delete: true, CAS: true, Index: r.revision},
		{Name: command.SettingsOfOutcomes + r.Spec.ID, Delete: true},
	}
}

var errChanged = command.ErrInvalidJob.With("the job was changed or removed at the same time: check its state and try again")

func (m *Manager) change(ctx context.Context, changes ...command.SettingChange) error {
	res, err := m.Node.Propose(ctx, &command.SettingsChange{Changes: changes})
	if err = cmp.Or(err, res.Err); err == nil && !res.OK {
		return errChanged
	}
	return err
}

// mayChange returns the error, if any, with which the leader would reject a change to a job.
// Requests call it before they modify another store, so that a rejected request has no side
// effects. It works by proposing a change whose condition can never hold.
func (m *Manager) mayChange(ctx context.Context, id string) error {
	err := m.change(ctx, command.SettingChange{Name: command.SettingsOfJobs + id, Delete: true, CAS: true, Index: math.MaxInt64})
	if err == errChanged {
		return nil
	}
	return err
}

func randomName() string { return strings.ToLower(rand.Text()[:10]) }

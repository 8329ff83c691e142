package copying

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// The CLIs of earlier releases compare a job with earlier ones through the routes in this file. The cluster keeps no ended jobs.

// getCopies serves GET /v1/copies/PREFIX. It reports no recovery, after which those CLIs would look for an ended job
// to confirm each copy.
func (a *api) getCopies(x *http.Exchange) error {
	prefix := x.Root() + x.PathArg()
	if err := x.Need(acl.Read, acl.Key, prefix); err != nil {
		return err
	}
	jobs, err := a.jobs.List(x.Context())
	history := command.CopyHistory{Jobs: []command.Job{}}
	for _, j := range jobs {
		if narrowed, ok := narrowJob(x, j, prefix); ok {
			history.Jobs = append(history.Jobs, narrowed)
		}
	}
	return x.ReplyOrFail(history, err)
}

// narrowJob returns the part of j that concerns prefix, relative to the client's root, if there is one.
func narrowJob(x *http.Exchange, j command.Job, prefix string) (command.Job, bool) {
	stores := append([]command.Endpoint{j.From}, j.To...)
	i := slices.IndexFunc(stores, func(e command.Endpoint) bool {
		return e.Local() && command.Scope{Prefix: e.Prefix}.Overlaps(command.Scope{Prefix: prefix})
	})
	if i < 0 || j.Kind == command.JobCompare {
		return j, false
	}
	base := stores[i].Prefix
	rest := prefix[min(len(base), len(prefix)):]
	visible := func(names []string) (kept []string) {
		for _, name := range names {
			if strings.HasPrefix(name, rest) && x.MayRead(base+name) {
				kept = append(kept, name[len(rest):])
			} else if strings.HasPrefix(rest, name) {
				kept = append(kept, "")
			}
		}
		return kept
	}
	for k, e := range stores {
		stores[k] = command.Endpoint{System: e.System, Prefix: e.Prefix + rest}
		relative, inside := strings.CutPrefix(stores[k].Prefix, x.Root())
		if !e.Local() {
			stores[k].Addresses = []string{command.Hidden}
		} else if inside && x.MayRead(stores[k].Prefix) {
			stores[k].Prefix = relative
		} else {
			stores[k].Prefix = command.Hidden
		}
	}
	spec := command.JobSpec{
		ID: j.ID, Kind: j.Kind, Mode: j.Mode, From: stores[0], To: stores[1:], Except: visible(j.Except), Keys: visible(j.Keys),
		FirstRevision: j.FirstRevision,
	}
	narrowed := command.Job{JobSpec: spec, Created: j.Created, Clusters: j.Clusters, JobProgress: command.JobProgress{State: j.State}}
	return narrowed, x.MayRead(base+rest) && (len(j.Keys) == 0 || len(spec.Keys) > 0)
}

// remember serves POST /v1/ended-jobs. It responds with the job, and stores nothing.
func (r *jobRequest) remember() (any, error) {
	job := command.Job{Created: time.Now().UTC(), Ended: true, JobProgress: command.JobProgress{State: command.JobDone}}
	err := r.decode(&job.JobSpec)
	job.From.Credentials, job.Owner = command.Credentials{}, command.Endpoint{}
	for i := range job.To {
		job.To[i].Credentials = command.Credentials{}
	}
	return job, err
}

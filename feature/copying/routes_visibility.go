package copying

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// mayReadJob reports whether the client may read all keys that a job reads or writes in this cluster.
func mayReadJob(x *http.Exchange, job *command.Job) bool {
	return !slices.ContainsFunc(append([]command.Endpoint{job.From}, job.To...), func(e command.Endpoint) bool {
		return e.Local() && !x.MayReadScope(command.Scope{Prefix: e.Prefix, Except: job.Except})
	})
}

// visibleJob removes key names, prefixes and counts from a job whose keys the client may not read. The job is still
// listed with its state, so that monitoring notices a failure.
func visibleJob(x *http.Exchange, job command.Job) command.Job {
	if mayReadJob(x, &job) {
		return job
	}
	job.From.Prefix, job.Owner.Prefix, job.To = command.Hidden, "", slices.Clone(job.To)
	for i := range job.To {
		job.To[i].Prefix = command.Hidden
	}
	job.Keys, job.Except, job.Reason, job.Counts, job.Notes = nil, nil, "", command.JobCounts{}, []string{http.RedactedProblem}
	http.RedactProblem(&job.Problem)
	if job.Lag != nil {
		job.Lag = &command.MirrorLag{Revision: job.Lag.Revision, Changes: -1, Seconds: job.Lag.Seconds}
	}
	return job
}

// visibleMirror removes the prefixes from a mirror whose keys the client may not read.
func visibleMirror(x *http.Exchange, m command.MirrorStatus) command.MirrorStatus {
	if !x.MayReadScope(m.Scope) {
		m.Scope, m.Owner.Prefix = command.Scope{Prefix: command.Hidden}, command.Hidden
	}
	return m
}

package http

import (
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// FakeJobs lists fixed jobs.
type FakeJobs struct{ all []command.Job }

// JobsOf returns the jobs of a fake node.
func JobsOf(n Node) *FakeJobs { return n.(interface{ ownJobs() *FakeJobs }).ownJobs() }

func (n *fakeNode) ownJobs() *FakeJobs { return &n.jobs }

// IdentifyJob resolves the token of a job. The external test package sets it.
var IdentifyJob func(context.Context, *Server, command.Author) error

func (j *FakeJobs) List(context.Context) ([]command.Job, error) { return slices.Clone(j.all), nil }

func (*FakeJobs) Get(context.Context, string) (command.Job, error) { return command.Job{}, nil }

func (*FakeJobs) End(context.Context, command.Author, string, bool) error { return nil }

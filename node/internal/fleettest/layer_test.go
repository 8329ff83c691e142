// Package fleettest tests the registry of edges without a cluster. It is here because it needs package coretest.
package fleettest

import (
	"github.com/holdfast-db/holdfast/feature/edges/fleet"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// Layer is a registry on the layers that it needs.
type Layer struct {
	request.Layer
	Edges *fleet.Registry
}

func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Edges = fleet.New(&l.FleetHost)
}

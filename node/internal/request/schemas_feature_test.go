package request_test

import (
	"github.com/holdfast-db/holdfast/feature/schemas"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

func init() {
	request.NewSchemaGate = func(state core.State) request.Step {
		return &schemas.Gate{State: state, HasResultOf: func(key string) bool { return core.HasResultOf(state, key) }}
	}
}

package node

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// graph maps each component to those that it holds.
type graph map[string][]string

// reach returns the components to which a path leads from the given one.
func (g graph) reach(from string) map[string]bool {
	seen := map[string]bool{}
	for next := slices.Clone(g[from]); len(next) > 0; next = next[1:] {
		if !seen[next[0]] {
			seen[next[0]], next = true, append(next, g[next[0]]...)
		}
	}
	return seen
}

// cycleOf returns the components that share a cycle with the given one, including itself.
func (g graph) cycleOf(name string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(g.reach(name))), func(other string) bool { return !g.reach(other)[name] })
}

type (
	idleFSM     struct{ FSM }
	newState    struct{ State }
	newIdentity struct{ Identity }
)

func (idleFSM) Observe(func(index, term uint64, e *logentry.Entry, results []command.Result)) {}
func (idleFSM) Awaited(func(command.ID) bool)                                                 {}
func (newState) Stamp() (command.Stamp, time.Time)                                            { return 0, time.Time{} }
func (newState) Protocol() uint32                                                             { return command.Protocol }
func (newIdentity) Diverged() uint64                                                          { return 0 }

// assembledGraph inspects a node's components. It also returns their fields that hold functions, which it cannot follow.
func assembledGraph() (g graph, functions []string) {
	n := assemble(Config{Clock: SystemClock{}}, Parts{State: newState{}, FSM: idleFSM{}, Logs: noLogs{}, Identity: newIdentity{}})
	components := map[reflect.Type]reflect.Value{}
	for layer := reflect.ValueOf(&n.stack).Elem(); layer.IsValid(); layer = layer.FieldByName("Layer") {
		for field, value := range layer.Fields() {
			c := reflect.Indirect(value)
			if !field.Anonymous {
				components[c.Type()] = c
			}
		}
	}
	g = graph{}
	for owner, c := range components {
		for field, value := range c.Fields() {
			if value.Kind() == reflect.Interface {
				value = value.Elem()
			}
			if value.Kind() == reflect.Func && !value.IsNil() && field.Type != reflect.TypeFor[context.CancelFunc]() {
				functions = append(functions, owner.String()+"."+field.Name)
			} else if value.Kind() == reflect.Pointer && components[value.Type().Elem()].IsValid() {
				g[owner.String()] = append(g[owner.String()], value.Type().Elem().String())
			}
		}
	}
	return g, functions
}

func TestComponents_FormOnlySmallCycles(t *testing.T) {
	const largest = 6
	g, _ := assembledGraph()
	for name := range g {
		if cycle := g.cycleOf(name); len(cycle) > largest {
			t.Fatalf("these components depend on each other: %v", cycle)
		} else if len(cycle) > 0 && cycle[0] == name {
			t.Log(cycle)
		}
	}
	g["core.Router"] = append(g["core.Router"], "service.LeaderLoop")
	if cycle := g.cycleOf("core.Router"); len(cycle) <= largest {
		t.Errorf("an upward connection gave only the cycle %v", cycle)
	}
}

func TestComponents_CallUpwardOnlyThroughTheCallbacks(t *testing.T) {
	if _, functions := assembledGraph(); len(functions) > 0 {
		t.Errorf("%v may call any layer; use an interface, a fact or a request instead", functions)
	}
	if n := reflect.TypeFor[core.Callbacks]().NumField(); n > 3 {
		t.Errorf("there are %d callbacks; publish a fact or post a request instead", n)
	}
}

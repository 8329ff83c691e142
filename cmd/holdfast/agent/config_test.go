package agent

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var (
	// startupSettings are used only by the startup steps that members and edges share.
	startupSettings = strings.Fields("Role HTTP HTTPS TLS Access ACL Guarded LogLevel LogJSON")
	// memberSettings configure parts that an edge does not have.
	memberSettings = strings.Fields(`Home BootstrapExpect MarkerDirs LogStore RaftMultiplier LeaderPriority LeaderHoldOff MaxDataSize
		History StartAnyway SessionBytes LogRetention LogOutage CatchUpRate WANRate Disk StandbyDir StandbyAfter`)
)

// Members and edges are built from different components, so a setting that is passed to one can be forgotten for the other.
func TestConfig_EverySettingReachesEdgesOrIsListed(t *testing.T) {
	known := slices.Concat(settingsReadIn(t, "api.go"), settingsReadIn(t, "edge.go"), startupSettings, memberSettings)
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Config]()) {
		if !slices.Contains(known, field.Name) {
			t.Errorf("Config.%s does not reach an edge: use it in api.go or edge.go, or list it in this file; see README.md", field.Name)
		}
	}
}

// settingsReadIn returns the names that a file selects from cfg or r.cfg.
func settingsReadIn(t *testing.T, name string) (settings []string) {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(file) {
		if s, ok := n.(*ast.SelectorExpr); ok && slices.Contains([]string{"cfg", "r.cfg"}, types.ExprString(s.X)) {
			settings = append(settings, s.Sel.Name)
		}
	}
	return settings
}

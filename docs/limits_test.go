package docs

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// limits gives, for each row of reference/limits.md, a package and the constant expression for each number in the row.
var limits = map[string]struct{ pkg, expressions string }{
	"Key":                       {"command/keyrecord", "MaxKey"},
	"Value, by default":         {"command", "DefaultMaxValue"},
	"Value, with `--max-value`": {"cmd/holdfast/cli/agentcmd", "maxMaxValue"},
	"Request line and headers":  {"http", "defaultMaxHeaderBytes"},
	"Transaction":               {"http", "maxTxnOps, maxTxnBody"},
	"Transaction, with a raised `--max-value`":                      {"http", "recordAllowance"},
	"Data that a read-only transaction reads":                       {"http", "defaultMaxReply"},
	"Data that a transaction with writes reads":                     {"command", "MaxAnswer"},
	"Deploy, or one revision of a copy, a move, a send or a mirror": {"command", "MaxDeployKeys, MaxDeployBytes"},
	"Deploy, as JSON":                    {"http", "maxDeployBody"},
	"One record of an import, as JSON":   {"http", "recordAllowance"},
	"One response of history or changes": {"http", "changesLimit, changesBytes"},
	"Session definition":                 {"http", "maxSessionBody"},
	"`Idempotency-Key`":                  {"command", "MaxOnceKey"},
	"`X-Holdfast-Reason`":                {"command", "MaxReason"},

	"Wait for a leader": {"node/internal/core", "DefaultWait"},
	"Wait for `min_index`, `rev`, `await` or `applied`": {"http", "defaultAwait, maxWait"},
	"Blocking query":                               {"http", "defaultWait, maxWait"},
	"Pause in a request body":                      {"http", "defaultBodyTimeout"},
	"An idle connection, until the node closes it": {"http", "defaultIdleTimeout"},
	"Key TTL":     {"command", "MinTTL, MaxTTL"},
	"Session TTL": {"http", "DefaultSessionTTLMin, maxSessionTTL"},
	"Lock delay":  {"http", "defaultLockDelay, maxLockDelay"},

	"Request bodies in a node's memory":        {"http", "sharedBodyBytes+minReservedBodyBytes, shortBodyBytes"},
	"Concurrent imports at a node":             {"http", "maxUploads, maxUploads"},
	"Wait for memory or for an import's turn":  {"http", "admissionTimeout"},
	"The leader's write queue":                 {"node/groupcommit", "MaxQueuedBytes, MaxQueuedWrites"},
	"Changes before the state file is updated": {"store", "defaultBufferAge, defaultBufferBytes"},

	"Name of a node or a site":   {"command/siterules", "maxName"},
	"Labels of a site":           {"command/siterules", "MaxLabels"},
	"Site selector":              {"command/siterules", "maxSiteSelector"},
	"Name of a policy or a role": {"feature/security", "maxACLName"},
	"Quotas":                     {"command", "MaxQuotas"},
	"Mirrors":                    {"command", "MaxMirrors"},

	"Schemas":              {"command", "MaxSchemas"},
	"One schema":           {"feature/schemas/valueschema", "maxSchemaBytes, maxSubschemas"},
	"All schemas together": {"feature/schemas", "maxTotalBytes"},
	"A schema that is accepted beyond that total":      {"http", "MaxSettingBody"},
	"Pattern in a schema":                              {"feature/schemas/valueschema", "maxPattern"},
	"Prefix and glob of a schema":                      {"command", "MaxSettingName-len(SettingsOfSchemas)-1"},
	"A value that has a format, or a document as JSON": {"feature/schemas/valueschema", "maxValue, maxElements, maxDepth"},
	"A TOML value":                                     {"feature/schemas/valueschema", "maxTOMLMarks"},
	"Validation of a value":                            {"feature/schemas/valueschema", "maxSteps, maxBacktracking"},

	"JWT":                 {"feature/security/login", "MaxJWT"},
	"`Meta` of a login":   {"feature/security", "maxLoginMeta"},
	"Lifetime of a token": {"feature/security", "defaultLoginTTL, minLoginTTL, maxLoginTTL"},
	"Tokens of one auth method, issuer and subject": {"feature/security", "maxWorkloadTokens"},
	"Name of an auth method":                        {"feature/security", "maxMethodName"},
	"Binding rules of an auth method":               {"feature/security", "maxBindingRules"},
	"Selector of a binding rule":                    {"feature/security/login", "maxSelector"},
	"Fetching an issuer's keys":                     {"feature/security/login", "fetchTimeout, maxDocument, maxKeys"},

	"Prefixes that a site holds":     {"command/siterules", "MaxSubsetPrefixes"},
	"Edges at one site":              {"feature/edges/upstream", "maxFed"},
	"Log that can be read from home": {"command", "MaxEdgeLogLines, MaxEdgeLogBytes"},
	"One line of that log":           {"cmd/holdfast/agent", "maxLogLine"},
	"A page that an edge fetches":    {"feature/edges/protocol", "InitialPage, MaxServingPage, MaxPage"},

	"A version, or the keys that it replaces at a site": {"command", "MaxDeployKeys, MaxDeployBytes"},
	"The different previous versions of all sites":      {"feature/rollouts/rollout", "maxPreviousBytes"},
	"The sources of all sites together":                 {"command", "MaxDeployBytes"},
	"Source prefixes":                                   {"feature/rollouts/rollout", "maxSources"},
	"Waves":                                             {"feature/rollouts/rollout", "maxWaves"},
	"Sites that are written at once":                    {"feature/rollouts/rollout", "batchSites, batchBytes"},
	"Stored rollouts":                                   {"feature/rollouts/rollout", "keptRollouts, maxRollouts"},
	"Reports of programs":                               {"feature/rollouts/sitereport", "maxPerOwner, maxPerNode, maxPerSite"},
}

var (
	limitTable = regexp.MustCompile(`\| Item \| Limit \|\n.*\n((?:\|.*\n)+)`)
	quantity   = regexp.MustCompile(`(\d[\d,]*)(?: (KiB|MiB|s|min|h|days)\b)?`)
	units      = map[string]int64{
		"": 1, "KiB": 1 << 10, "MiB": 1 << 20,
		"s": int64(time.Second), "min": int64(time.Minute), "h": int64(time.Hour), "days": int64(24 * time.Hour),
	}
)

func TestLimits_EqualTheConstants(t *testing.T) {
	page, err := os.ReadFile("reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	code, unseen := newSources(), maps.Clone(limits)
	for _, table := range limitTable.FindAllStringSubmatch(string(page), -1) {
		for row := range strings.Lines(table[1]) {
			item, text, _ := strings.Cut(strings.Trim(row, "| \n"), " | ")
			source, ok := limits[item]
			if !ok {
				t.Errorf("%s: this test names no constant for the row", item)
				continue
			}
			delete(unseen, item)
			if stated, actual := quantities(text), code.evaluate(t, source.pkg, source.expressions); !slices.Equal(stated, actual) {
				t.Errorf("%s: the manual says %s %v, but the code has %v", item, text, stated, actual)
			}
		}
	}
	for item := range unseen {
		t.Errorf("%s: the manual has no such row", item)
	}
}

// quantities returns the numbers in text, with sizes in bytes and durations in nanoseconds.
func quantities(text string) (all []int64) {
	for _, m := range quantity.FindAllStringSubmatch(text, -1) {
		n, _ := strconv.ParseInt(strings.ReplaceAll(m[1], ",", ""), 10, 64)
		all = append(all, n*units[m[2]])
	}
	return all
}

const module = "github.com/holdfast-db/holdfast/"

// sources loads this module's packages far enough to evaluate their constants, including unexported ones.
// Of the packages outside the module, it knows only the units of time.
type sources struct {
	files    *token.FileSet
	packages map[string]*types.Package
}

func newSources() sources {
	pkg := types.NewPackage("time", "time")
	for name, d := range map[string]time.Duration{"Second": time.Second, "Minute": time.Minute, "Hour": time.Hour} {
		pkg.Scope().Insert(types.NewConst(token.NoPos, pkg, name, types.Typ[types.Int64], constant.MakeInt64(int64(d))))
	}
	pkg.MarkComplete()
	return sources{token.NewFileSet(), map[string]*types.Package{"time": pkg}}
}

// Import implements types.Importer.
func (s sources) Import(path string) (*types.Package, error) {
	if pkg := s.packages[path]; pkg != nil {
		return pkg, nil
	}
	dir, own := strings.CutPrefix(path, module)
	if !own {
		return nil, fs.ErrNotExist
	}
	names, _ := filepath.Glob(filepath.Join("..", dir, "*.go"))
	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(s.files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	// The missing imports cause errors. If one affects a constant, evaluate reports that.
	config := types.Config{Importer: s, IgnoreFuncBodies: true, Error: func(error) {}}
	s.packages[path], _ = config.Check(path, s.files, files, nil)
	return s.packages[path], nil
}

func (s sources) evaluate(t *testing.T, dir, expressions string) (values []int64) {
	pkg, err := s.Import(module + dir)
	if err != nil {
		t.Fatal(err)
	}
	for expression := range strings.SplitSeq(expressions, ", ") {
		result, err := types.Eval(s.files, pkg, token.NoPos, expression)
		if err != nil || result.Value == nil {
			t.Fatalf("%s is not a constant in %s: %v", expression, dir, err)
		}
		n, _ := constant.Int64Val(result.Value)
		values = append(values, n)
	}
	return values
}

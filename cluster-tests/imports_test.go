package clustertests

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/holdfast-db/holdfast/"

// rule lists the packages that one package may import.
type rule struct {
	pkg string   // directory relative to the module's root
	may []string // packages of this module that it may import
	why string
}

// importMap lists what each package may import. Test files may import more, because a test of node
// builds the real storage, for example. They may not import the packages in nobodyImports.
var importMap = []rule{
	{"internal/util/bytesutil", nil,
		"a general helper, which any layer may use"},
	{"internal/util/atomicfile", []string{"internal/util/bytesutil"},
		"a general helper, which any layer may use"},
	{"internal/util/deadline", nil,
		"a general helper, which any layer may use"},
	{"internal/util/flight", []string{"internal/util/deadline"},
		"a general helper, which any layer may use"},
	{"internal/util/problem", nil,
		"a general helper, which any layer may use"},
	{"internal/util/retry", nil,
		"a general helper, which any layer may use"},
	{"internal/util/termsafe", nil,
		"a general helper, which any layer may use"},
	{"internal/util/units", nil,
		"a general helper, which any layer may use"},
	{"internal/util/wake", nil,
		"a general helper, which any layer may use"},
	{"internal/homeclock", []string{"internal/util/bytesutil", "internal/util/retry", "internal/util/units"},
		"it estimates the time, and knows nothing about its uses"},
	{"command", []string{"internal/util/bytesutil"},
		"it is the shared vocabulary, so every package would depend on its imports"},
	{"internal/peerproto", []string{"command"},
		"it defines the reports that transport produces and node acts on"},
	{"store/disk", []string{"command", "internal/util/retry"},
		"it knows a volume, but nothing about the data on it"},
	{"store/boltfile", []string{"command"},
		"it reads bbolt's files without bbolt, whatever they contain"},
	{"store/raftlog/logtest", nil,
		"it generates log entries for tests"},
	{"store/raftlog", []string{
		"command", "internal/peerproto", "internal/util/atomicfile", "internal/util/bytesutil",
		"store/boltfile", "store/disk",
	},
		"it stores Raft's log and votes, which the state never touches"},
	{"store/internal/schema", []string{"command", "internal/util/bytesutil"},
		"it encodes records, and does no I/O"},
	{"store/internal/marker", []string{"command", "internal/util/bytesutil", "store/disk"},
		"it stores one index, independently of the state file"},
	{"store/internal/pages", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "store/boltfile", "store/disk",
	},
		"it holds all knowledge of bbolt's page format"},
	{"store/internal/watch", []string{"command"},
		"it wakes blocking queries, on members and on edges"},
	{"store/internal/storetest", nil,
		"it has helpers for the tests of the store"},
	{"store/datadir", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "store/boltfile", "store/disk",
		"store/internal/pages", "store/raftlog",
	},
		"it manages the directory and the identity, and does not open the state"},
	{"store/subset", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "store/boltfile", "store/disk",
		"store/internal/schema", "store/internal/watch",
	},
		"it stores an edge's replica, which shares no format with a member's state"},
	{"store", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "internal/util/retry",
		"internal/util/wake", "store/boltfile", "store/datadir", "store/disk", "store/internal/marker",
		"store/internal/pages", "store/internal/schema", "store/internal/watch", "store/raftlog", "store/subset",
	},
		"it owns the state on disk, and knows nothing about the network"},
	{"fsm", []string{"command", "internal/util/bytesutil", "store"},
		"it must be deterministic, so no clock, setting or peer may reach it"},
	{"transport", []string{
		"command", "internal/peerproto", "internal/util/bytesutil", "internal/util/deadline",
		"internal/util/retry", "internal/util/wake",
	},
		"it moves bytes between nodes, and does not interpret them"},
	{"node/groupcommit", []string{"command", "internal/util/deadline"},
		"it is tested without a node"},
	{"node/internal/asynclog", []string{"command", "internal/util/wake"},
		"it is tested without a node"},
	{"node/internal/linkmap", []string{"internal/peerproto"},
		"it is tested without a node"},
	{"node/internal/pending", []string{"command", "internal/util/wake"},
		"it is tested without a node"},
	{"node/internal/promoter", []string{"command"},
		"it is tested without a node"},
	{"node/internal/sessiontimer", []string{"command"},
		"it is tested without a node"},
	{"internal/share", []string{"command", "internal/util/retry"},
		"it divides resources among owners, whatever the resources are"},
	{"node/internal/ledger", []string{"command", "internal/share", "internal/util/retry", "internal/util/wake"},
		"it counts what the store reports, and needs no cluster"},
	{"node", []string{
		"command", "internal/peerproto", "internal/share", "node/internal/ledger", "internal/util/bytesutil", "internal/util/deadline",
		"internal/util/flight", "internal/util/retry", "internal/util/wake", "node/groupcommit", "node/internal/asynclog",
		"node/internal/linkmap", "node/internal/pending", "node/internal/promoter",
		"node/internal/sessiontimer",
	},
		"it receives its storage and transport through interfaces, so that tests can replace them"},
	{"readreplica", []string{"command", "internal/homeclock", "internal/util/deadline", "internal/util/retry", "internal/util/wake", "node"},
		"it wraps a node, and reaches the store only through that node"},
	{"ui", nil,
		"it embeds the web UI, which uses only the HTTP API"},
	{"docs", nil,
		"it embeds the description of the API"},
	{"internal/httpwire/compact", []string{"command", "internal/util/bytesutil"},
		"the binary encoding of records and changes, which the server and the Go client share"},
	{"internal/httpwire/header", nil,
		"it builds response headers for the servers that bypass net/http"},
	{"internal/httpwire/lockstep", nil,
		"it makes system calls on a socket, for the server and the load generator"},
	{"internal/httpwire/multiplex", []string{"internal/httpwire/header", "internal/util/bytesutil"},
		"the client and the server share its frames, and nothing else"},
	{"internal/security/acl", []string{"command", "internal/util/bytesutil", "internal/util/wake"},
		"it evaluates rules, and leaves identifying the caller to http"},
	{"internal/security/login", []string{"command", "internal/security/acl"},
		"it verifies JWTs and applies binding rules, and leaves storing tokens to http"},
	{"internal/security/login/logintest", nil,
		"it issues JWTs for tests"},
	{"readreplica/edge", []string{
		"command", "internal/homeclock", "internal/security/acl", "internal/util/bytesutil", "internal/util/flight", "internal/util/retry",
		"internal/util/wake", "node", "readreplica", "store/disk", "store/subset", "transport",
	},
		"it reaches a member's store only through interfaces, and knows nothing about HTTP"},
	{"internal/security/pki", []string{
		"command", "internal/homeclock", "internal/peerproto", "internal/util/atomicfile", "internal/util/retry",
		"internal/util/wake",
	},
		"it manages certificates, and does not use them"},
	{"internal/security/tlsnet", []string{
		"command", "internal/peerproto", "internal/security/pki", "internal/util/retry",
	},
		"it sits between a node and the network"},
	{"internal/keycopy", []string{"command"},
		"it plans ordinary transactions, so that ACLs apply to them"},
	{"internal/backup/undo", []string{"command"},
		"it reads and writes like any client, so that ACLs apply to it"},
	{"internal/backup/journal", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "internal/util/retry",
		"internal/util/wake", "store", "store/datadir",
	},
		"it writes files outside the cluster, for a node or for a client"},
	{"internal/backup/journal/journaltest", []string{"command", "fsm", "internal/backup/journal", "store"},
		"it provides an in-memory store and cluster for tests"},
	{"internal/backup", []string{
		"command", "internal/backup/journal", "internal/backup/undo", "internal/security/acl", "internal/util/retry",
		"internal/util/units", "store",
	},
		"it declares the interface that it needs from a node"},
	{"internal/configfiles/document", []string{"command", "internal/util/problem"},
		"it converts between text and records, and does no I/O"},
	{"internal/configfiles/keydir", []string{"command", "internal/util/atomicfile", "internal/util/problem", "internal/util/units"},
		"it converts between files and records, and knows nothing about the network"},
	{"internal/transfer", []string{
		"command", "internal/security/acl", "internal/share", "internal/util/bytesutil", "internal/util/retry", "store/disk",
	},
		"it compares and copies between stores, in a node or in the CLI"},
	{"internal/transfer/foreign", []string{
		"command", "internal/transfer", "internal/util/bytesutil", "internal/util/wake",
	},
		"it holds all knowledge of Consul's and etcd's servers and files"},
	{"internal/transfer/jobs", []string{
		"command", "internal/peerproto", "internal/transfer", "internal/transfer/foreign",
		"internal/util/atomicfile", "internal/util/bytesutil", "internal/util/retry",
	},
		"it declares the interface that it needs from a node"},
	{"http/fastconn", []string{"internal/httpwire/header", "internal/httpwire/lockstep"},
		"it parses requests and writes responses, and leaves their meaning to http"},
	{"http/internal/connlimit", nil,
		"it limits connections, whatever they carry"},
	{"http/internal/jsonenc", nil,
		"it encodes JSON, whatever it describes"},
	{"http", []string{
		"command", "http/fastconn", "http/internal/connlimit", "http/internal/jsonenc", "internal/backup/undo",
		"internal/httpwire/compact", "internal/httpwire/multiplex", "internal/keycopy", "internal/security/acl", "internal/security/login", "internal/share", "internal/transfer",
		"internal/util/bytesutil", "internal/util/retry", "internal/util/termsafe", "internal/util/units", "internal/util/wake", "ui",
	},
		"it declares the interfaces that it needs, so that the API is tested without a cluster"},
	{"client", []string{"command", "internal/httpwire/compact", "internal/httpwire/multiplex", "internal/util/retry", "internal/util/wake"},
		"programs that embed it must not pull in the server"},
	{"internal/configfiles/keysync", []string{"client", "command", "internal/util/problem"},
		"it reads and writes like any client, so that ACLs apply to it"},
	{"internal/agent", []string{
		"command", "docs", "fsm", "http", "internal/backup", "internal/homeclock", "internal/peerproto", "internal/security/acl",
		"internal/security/pki", "internal/security/tlsnet", "internal/share", "internal/transfer", "internal/transfer/jobs",
		"internal/util/atomicfile", "internal/util/bytesutil", "internal/util/problem", "internal/util/retry", "internal/util/wake",
		"node", "readreplica", "readreplica/edge", "store", "store/datadir", "store/disk", "store/raftlog",
		"store/subset", "transport",
	},
		"it assembles a node in the same way for the binary and for tests"},
	{"internal/devtools/cutnet", []string{"command", "internal/util/wake"},
		"it sits between a node and the network, unknown to both"},
	{"internal/devtools/devcluster", []string{
		"client", "command", "internal/security/pki", "internal/util/problem", "internal/util/retry",
		"internal/util/units", "internal/util/wake",
	},
		"it runs nodes as processes, and sees them as clients do"},
	{"internal/devtools/bench", []string{"internal/httpwire/lockstep", "internal/util/problem", "internal/util/retry"},
		"it loads servers of any kind, and must not favour Holdfast"},
	{"internal/cli/otlp", nil,
		"it exports spans, whatever they describe"},
	{"internal/cli/cliutil", []string{
		"client", "command", "internal/util/atomicfile", "internal/util/bytesutil", "internal/util/problem", "internal/util/termsafe", "internal/util/units", "store/datadir",
	},
		"it has the helpers that all commands share"},
	{"internal/cli/agentcmd", []string{
		"command", "http", "internal/agent", "internal/cli/cliutil", "internal/cli/otlp",
		"internal/devtools/cutnet", "internal/devtools/devcluster", "internal/security/pki", "internal/util/atomicfile",
		"internal/util/problem", "internal/util/retry", "node", "readreplica/edge", "store/datadir", "store/disk",
		"transport",
	},
		"it turns flags into the configuration of an agent"},
	{"internal/cli/doctor", []string{
		"client", "command", "internal/cli/agentcmd", "internal/cli/cliutil", "internal/util/problem",
		"internal/security/login", "internal/util/units", "store/disk",
	},
		"it sees nodes from outside, as an operator does"},
	{"internal/cli", []string{
		"client", "command", "internal/agent", "internal/backup/journal", "internal/cli/agentcmd",
		"internal/cli/cliutil", "internal/cli/doctor", "internal/devtools/bench",
		"internal/configfiles/document", "internal/configfiles/keydir", "internal/configfiles/keysync",
		"internal/devtools/devcluster", "internal/security/acl", "internal/security/login", "internal/security/pki", "internal/transfer",
		"internal/transfer/foreign", "internal/transfer/jobs", "internal/util/atomicfile", "internal/util/bytesutil", "internal/util/problem",
		"internal/util/retry", "internal/util/termsafe", "internal/util/units", "internal/util/wake", "node", "store", "store/datadir", "transport",
	},
		"it parses commands, and leaves the work to other packages"},
	{"cmd/holdfast", []string{"internal/cli", "internal/cli/cliutil"},
		"it only starts the CLI"},
	{"internal/testutil/allocs", nil,
		"only tests may use it"},
	{"internal/testutil/fakeclock", []string{"internal/util/retry"},
		"only tests may use it"},
	{"internal/testutil/faultfs", nil,
		"only tests may use it"},
	{"internal/testutil/simnet", []string{"internal/util/retry", "internal/util/wake"},
		"only tests may use it"},
	{"cluster-tests/history", nil,
		"it records what clients observe, without interpreting it"},
	{"cluster-tests/workload", []string{
		"client", "cluster-tests/history", "command", "internal/backup/journal",
		"internal/backup/journal/journaltest", "internal/util/retry", "store",
	},
		"workloads are clients, and must not know more about a node than clients do"},
	{"cluster-tests/fault", []string{"internal/testutil/faultfs", "internal/util/retry"},
		"faults are shared by real processes and the simulation, so they depend on neither"},
	{"cluster-tests/progress", []string{"cluster-tests/fault", "cluster-tests/workload", "internal/util/retry"},
		"it checks availability through the HTTP API only"},
	{"cluster-tests/sim", []string{
		"cluster-tests/fault", "cluster-tests/history", "cluster-tests/progress", "cluster-tests/workload",
		"command", "internal/agent", "internal/testutil/faultfs", "internal/testutil/simnet",
		"internal/util/atomicfile", "internal/util/retry", "node", "store/disk", "store/raftlog",
	},
		"it runs whole nodes on a simulated network and clock"},
	{"cluster-tests", nil,
		"it consists of tests, which may import everything"},
	{"cluster-tests/peers/etcdclient", []string{"internal/devtools/bench"},
		"it puts the same loads on etcd, from a separate module"},
	{"cluster-tests/page", nil,
		"it drives a browser, from a separate module"},
	{"cluster-tests/models", nil,
		"it runs Spin, and reads source files as text"},
	{"cluster-tests/plant", nil,
		"it edits source files as text"},
	{"cluster-tests/debian-ndjson", nil,
		"it is a standalone filter"},
	{"examples/go-service", []string{"client"},
		"it uses only what any program can import"},
	{"deploy/monitoring", nil,
		"it knows metrics only by name"},
	{"deploy/tools/kubecheck", nil,
		"it is a separate module, which keeps Kubernetes out of the main one"},
	{"deploy/tools/release", nil,
		"it is a separate module that packages the binary"},
}

// nobodyImports lists the packages that no file may import, including tests.
var nobodyImports = []string{"cluster-tests", "cluster-tests/sim", "cmd/holdfast"}

// home restricts a third-party module to some of our packages.
type home struct {
	module string
	in     []string
	why    string
}

var homes = []home{
	{"github.com/gin-gonic/gin", []string{"http"},
		"the web framework stays replaceable"},
	{"go.etcd.io/bbolt", []string{"store", "store/boltfile", "store/internal/pages", "store/raftlog", "store/subset", "internal/transfer", "internal/transfer/foreign"},
		"store owns a node's files; transfer only sorts keys in temporary files and reads etcd's snapshots"},
	{"github.com/tidwall/btree", []string{"client", "store"},
		"it implements the memtable and the client's cache"},
	{"github.com/hanwen/go-fuse", []string{"internal/testutil/faultfs"},
		"the binary must not contain a file system"},
	{"github.com/hashicorp/raft-wal", []string{"store/raftlog"},
		"the choice of log store is private"},
	{"github.com/hashicorp/raft-boltdb", []string{"store/raftlog"},
		"the choice of log store is private"},
	{"github.com/minio/minio-go", []string{"internal/backup/journal"},
		"only journals use object stores"},
	{"filippo.io/age", []string{"internal/backup/journal"},
		"only journal files are encrypted"},
	{"github.com/spf13/cobra", []string{"internal/cli", "internal/cli/agentcmd", "internal/cli/cliutil", "internal/cli/doctor"},
		"flags are parsed in the CLI and passed on as values"},
	{"github.com/pelletier/go-toml", []string{"internal/cli/cliutil"},
		"configuration files are parsed in one place and passed on as values"},
	{"github.com/HdrHistogram/hdrhistogram-go", []string{"internal/devtools/bench"},
		"load generation is not part of a node"},
	{"github.com/anishathalye/porcupine", []string{"cluster-tests", "cluster-tests/workload"},
		"the binary must not contain a checker"},
}

// checkFile returns the violations of the import map in one source file. src is passed to go/parser,
// which reads the file itself if src is nil.
func checkFile(pkg, file string, src any) []string {
	i := slices.IndexFunc(importMap, func(r rule) bool { return r.pkg == pkg })
	if i < 0 {
		return []string{fmt.Sprintf("%s: package %q has no line in the import map; say in importMap what it may import and why", file, pkg)}
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), file, src, parser.ImportsOnly)
	if err != nil {
		return []string{err.Error()}
	}
	test := strings.HasSuffix(file, "_test.go")
	var broken []string
	for _, spec := range parsed.Imports {
		path, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return []string{file + ": " + err.Error()}
		}
		if path == strings.TrimSuffix(module, "/") {
			broken = append(broken, fmt.Sprintf("%s imports the module's root, which holds no package", file))
			continue
		}
		ours, isOurs := strings.CutPrefix(path, module)
		switch {
		case isOurs && slices.Contains(nobodyImports, ours):
			broken = append(broken, fmt.Sprintf("%s imports %s, which nobody may", file, ours))
		case isOurs && !test && !slices.Contains(importMap[i].may, ours):
			broken = append(broken, fmt.Sprintf("%s imports %s: %s may import %q only (%s)", file, ours, pkg, importMap[i].may, importMap[i].why))
		case !isOurs && !test:
			for _, h := range homes {
				if (path == h.module || strings.HasPrefix(path, h.module+"/")) && !slices.Contains(h.in, pkg) {
					broken = append(broken, fmt.Sprintf("%s imports %s, which belongs to %q (%s)", file, path, h.in, h.why))
				}
			}
		}
	}
	return broken
}

// sources returns all Go files of the module, by directory.
func sources(t *testing.T) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() {
			hidden := strings.HasPrefix(name, ".") && name != ".."
			if hidden || name == "testdata" || name == "bin" || name == "holdfast-dev" {
				return fs.SkipDir
			}
			return nil
		}
		if strings.HasSuffix(name, ".go") {
			rel, err := filepath.Rel("..", filepath.Dir(path))
			if err != nil {
				return err
			}
			found[filepath.ToSlash(rel)] = append(found[filepath.ToSlash(rel)], path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestImports_FollowTheMap(t *testing.T) {
	found := sources(t)
	for pkg, files := range found {
		for _, file := range files {
			for _, b := range checkFile(pkg, file, nil) {
				t.Error(b)
			}
		}
	}
	for _, r := range importMap {
		if len(found[r.pkg]) == 0 {
			t.Errorf("the import map has a line for %q, which holds no Go file", r.pkg)
		}
	}
}

func TestImportMap_IsCompleteAndAcyclic(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range importMap {
		if seen[r.pkg] {
			t.Errorf("%s stands in the map twice", r.pkg)
		}
		if r.why == "" {
			t.Errorf("%s: no reason is given", r.pkg)
		}
		// A package may import only packages that are listed before it, which rules out cycles.
		for _, m := range r.may {
			above := slices.IndexFunc(importMap, func(o rule) bool { return o.pkg == m })
			self := slices.IndexFunc(importMap, func(o rule) bool { return o.pkg == r.pkg })
			if above < 0 || above >= self {
				t.Errorf("%s may import %s, which does not stand above it", r.pkg, m)
			}
		}
		seen[r.pkg] = true
	}
}

func TestCheckFile_ReportsForbiddenImports(t *testing.T) {
	const command, store = `"` + module + `command"`, `"` + module + `store"`
	for _, c := range []struct {
		name, pkg, file, imports string
		want                     string // part of the complaint; empty: none
	}{
		{"what the map allows", "fsm", "fsm.go", command + ";" + store, ""},
		{"the standard library", "command", "x.go", `"time"`, ""},
		{"against the map", "http", "server.go", store, "http may import"},
		{"an alias does not hide it", "http", "server.go", "s " + store, "http may import"},
		{"nor does a blank import", "transport", "x.go", "_ " + store, "transport may import"},
		{"the centre imports nothing", "command", "x.go", store, "command may import"},
		{"a test may build real parts", "node", "node_test.go", store, ""},
		{"but not whole clusters", "node", "node_test.go", `"` + module + `cluster-tests"`, "which nobody may"},
		{"nobody imports the program", "client", "x.go", `"` + module + `cmd/holdfast"`, "which nobody may"},
		{"a package without a line", "util", "x.go", `"time"`, "no line in the import map"},
		{"a folder below a known one", "store/inner", "x.go", `"time"`, "no line in the import map"},
		{"a package that does not exist yet", "node", "x.go", `"` + module + `util"`, "node may import"},
		{"bbolt outside store", "node", "x.go", `"go.etcd.io/bbolt"`, "belongs to"},
		{"a package of gin outside http", "cmd/holdfast", "x.go", `"github.com/gin-gonic/gin/binding"`, "belongs to"},
		{"raft-boltdb with its major version", "fsm", "x.go", `"github.com/hashicorp/raft-boltdb/v2"`, "belongs to"},
		{"raft itself where it is run", "node", "x.go", `"github.com/hashicorp/raft"`, ""},
		{"a file that does not parse", "node", "x.go", `"unterminated`, "x.go"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := strings.Join(checkFile(c.pkg, c.file, "package p\nimport ("+c.imports+")\n"), "\n")
			if c.want == "" && got != "" {
				t.Errorf("complains without cause: %s", got)
			}
			if !strings.Contains(got, c.want) {
				t.Errorf("got %q, want a complaint with %q", got, c.want)
			}
		})
	}
}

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

// rule is one line of the import map.
type rule struct {
	pkg string   // folder below the module's root
	may []string // packages of ours it may import
	why string
}

// importMap is the layout of the module: calls travel outward in, imports
// point to the centre. Test files may import more (a test of node builds real
// parts), but never this package.
var importMap = []rule{
	{"internal/util/bytesutil", nil,
		"byte helpers, which every package may use"},
	{"internal/util/retry", nil,
		"backoff and sleeps, which every package may use"},
	{"internal/util/atomicfile", nil,
		"file replacement, which every package may use"},
	{"command", []string{"internal/util/bytesutil"},
		"the shared vocabulary: every package depends on its imports"},
	{"internal/peerproto", []string{"command"},
		"the reports that transport produces and node consumes"},
	{"store/disk", []string{"command"},
		"it knows a volume and its calls, and nothing of what is written there"},
	{"internal/util/wake", nil,
		"a signal, which every package may need"},
	{"internal/util/deadline", nil,
		"time limits of requests, for whoever they wait in"},
	{"internal/backup/undo", []string{"command"},
		"it compares and writes as any client may, so that tokens bind it"},
	{"internal/util/termsafe", nil,
		"it escapes users' text for terminals, and depends on nothing"},
	{"internal/util/units", nil,
		"numbers for people: whoever prints has some"},
	{"store/boltfile", []string{"command"},
		"it reads bbolt's files without bbolt, whatever they hold"},
	{"store/raftlog/logtest", nil,
		"entries of a log: only tests make some"},
	{"store/raftlog", []string{"command", "store/disk", "store/boltfile", "internal/peerproto", "internal/util/bytesutil"},
		"Raft's log and votes, which the state never touches"},
	{"store", []string{"command", "store/disk", "store/boltfile", "store/raftlog", "internal/util/wake", "internal/util/bytesutil"},
		"it owns the disk and knows neither Raft's use of it nor the network"},
	{"fsm", []string{"command", "store"},
		"an entry becomes a store change and nothing else: no clock, no setting, no peer can reach it"},
	{"transport", []string{"command", "internal/util/deadline", "internal/util/wake", "internal/peerproto", "internal/util/bytesutil"},
		"it moves bytes between nodes; what a copy holds is the business of those who call it"},
	{"node/groupcommit", []string{"command", "internal/util/deadline"},
		"many writes, one log entry: it is tested without a node"},
	{"node", []string{"command", "internal/util/deadline", "internal/util/wake", "node/groupcommit", "internal/peerproto", "internal/util/bytesutil"},
		"it receives its parts through interfaces, so that tests can give it others"},
	{"readreplica", []string{"command", "internal/util/deadline", "node"},
		"it wraps a node; the store is reached through the node's gate only"},
	{"ui", nil,
		"a page and its files: the API is all it uses"},
	{"docs", nil,
		"embeds the API's description as bytes"},
	{"internal/httpwire/header", nil,
		"the header of a response, for both loops that answer without net/http"},
	{"internal/httpwire/lockstep", nil,
		"system calls on a socket, for server and load alike"},
	{"http/fastconn", []string{"internal/httpwire/header", "internal/httpwire/lockstep"},
		"requests and responses as bytes: what they are about is http's business"},
	{"internal/security/acl", []string{"command"},
		"it judges by rules and records: who asks, and what for, is http's business"},
	{"internal/transfer", []string{"command", "internal/security/acl", "store/disk", "internal/util/bytesutil"},
		"it compares and copies between stores, in a node and on the command line alike"},
	{"internal/transfer/foreign", []string{"command", "internal/transfer", "internal/util/bytesutil"},
		"all that is known of Consul's and etcd's servers and files"},
	{"internal/transfer/jobs", []string{"command", "internal/transfer", "internal/transfer/foreign", "internal/peerproto"},
		"who runs what, and when: it declares the node it needs"},
	{"internal/httpwire/multiplex", []string{"command", "internal/httpwire/header", "internal/util/bytesutil"},
		"client and server agree on its frames, and on nothing else"},
	{"http", []string{"command", "internal/transfer", "internal/backup/undo", "internal/util/wake", "internal/security/acl", "internal/httpwire/multiplex", "internal/util/termsafe", "ui", "http/fastconn", "internal/util/bytesutil"},
		"it declares the node it needs, so that the API can be tested without a cluster"},
	{"client", []string{"command", "internal/httpwire/multiplex"},
		"programs that embed it must not pull in the server"},
	{"internal/backup/journal", []string{"command", "store", "store/disk", "internal/util/wake", "internal/util/bytesutil"},
		"files outside the cluster, whether a node feeds them or a client"},
	{"internal/backup/journal/journaltest", []string{"command", "store", "fsm", "internal/backup/journal"},
		"a store and a cluster in memory: only tests have them"},
	{"internal/backup", []string{"command", "store", "internal/backup/journal", "internal/backup/undo", "internal/util/units"},
		"a node's part in journals; it declares the node it needs"},
	{"internal/util/problem", nil,
		"errors for people: whoever starts something has some"},
	{"internal/cli/otlp", nil,
		"it sends spans, whatever they are about"},
	{"internal/security/pki", []string{"command", "internal/peerproto"},
		"certificates: what they are used for is others' business"},
	{"internal/security/tlsnet", []string{"command", "internal/security/pki", "internal/peerproto"},
		"it stands between a node and the network, as cutnet does"},
	{"internal/devtools/cutnet", []string{"command"},
		"it stands between a node and the network, and neither knows of it"},
	{"internal/devtools/devcluster", []string{"command", "client", "internal/security/pki", "internal/util/problem", "internal/util/units"},
		"it runs nodes as processes and knows them from outside, as clients do"},
	{"internal/cli/doctor", []string{"command", "client", "store/disk", "internal/util/units"},
		"it knows nodes from outside, as their operator does"},
	{"internal/devtools/bench", []string{"internal/httpwire/lockstep", "internal/util/problem"},
		"it puts load on servers of any make, and must not know more of ours than of theirs"},
	{"internal/agent", []string{"command", "internal/transfer/jobs", "internal/transfer", "internal/backup", "store", "store/disk", "store/raftlog", "fsm", "transport", "node", "readreplica", "http", "docs", "internal/security/acl", "internal/security/pki", "internal/security/tlsnet", "internal/util/problem", "internal/peerproto"},
		"it builds the parts of a node and puts them together, the same for the program and for tests"},
	{"cmd/holdfast", []string{"command", "internal/transfer/jobs", "internal/transfer", "internal/transfer/foreign", "internal/backup/journal", "internal/cli/doctor", "internal/cli/otlp", "store", "store/disk", "store/raftlog", "fsm", "transport", "node", "http", "client", "internal/security/acl", "internal/util/problem", "internal/util/termsafe", "internal/util/units", "internal/security/pki", "internal/devtools/cutnet", "internal/devtools/devcluster", "internal/devtools/bench", "internal/agent"},
		"flags and the command line; what they say is done by others"},
	{"cluster-tests", []string{"command", "store", "store/disk", "store/raftlog", "fsm", "transport", "node", "readreplica", "http", "client", "ui", "docs", "internal/security/pki", "internal/devtools/bench", "internal/agent"},
		"it may look at everything"},
	{"internal/testutil/allocs", nil,
		"it runs benchmarks of the test it is in: only tests may have it"},
	{"internal/testutil/faultfs", nil,
		"a disk that fails on request: only tests may have one"},
	{"internal/testutil/simnet", nil,
		"a network in virtual time: only tests have one"},
	{"internal/testutil/fakeclock", nil,
		"a clock that jumps on request: only tests may have one"},
	{"cluster-tests/history", nil,
		"it records what clients see, and knows none of what they ask"},
	{"cluster-tests/workload", []string{"cluster-tests/history", "command", "client", "store", "internal/backup/journal", "internal/backup/journal/journaltest"},
		"clients of the HTTP API, which must not know more of a node than clients do; a journal is one of them"},
	{"cluster-tests/fault", []string{"internal/testutil/faultfs"},
		"what goes wrong is said without a runtime: real processes and virtual time share it, and the disks that fail"},
	{"cluster-tests/progress", []string{"cluster-tests/fault", "cluster-tests/workload"},
		"it checks availability through the HTTP API, knowing only which links a fault impairs"},
	{"cluster-tests/sim", []string{"command", "store", "store/disk", "store/raftlog", "node", "internal/agent", "internal/testutil/faultfs", "internal/testutil/simnet", "cluster-tests/history", "cluster-tests/workload", "cluster-tests/fault", "cluster-tests/progress"},
		"it stands a whole cluster on another network and another time, and knows it from outside"},
	{"cluster-tests/peers/etcdclient", []string{"internal/devtools/bench"},
		"it puts the same loads on etcd, from a module of its own"},
	{"cluster-tests/page", nil,
		"it drives a browser, from a module of its own"},
	{"examples/go-service", []string{"client", "command"},
		"it has only what any program can import"},
	{"deploy/monitoring", nil,
		"it knows metrics by their names only"},
	{"deploy/tools/kubecheck", nil,
		"a module of its own, which keeps Kubernetes out of ours"},
	{"deploy/tools/release", nil,
		"a module of its own: it packs the program as a file"},
	{"cluster-tests/plant", nil,
		"it changes sources as text, and compiles with none of them"},
	{"cluster-tests/debian-ndjson", nil,
		"a filter of its own: it makes input, whatever reads it"},
}

// nobodyImports are packages that no file may import, tests included.
var nobodyImports = []string{"cluster-tests", "cluster-tests/sim", "cmd/holdfast"}

// home is a module of others that belongs to few of our packages.
type home struct {
	module string
	in     []string
	why    string
}

var homes = []home{
	{"github.com/gin-gonic/gin", []string{"http"},
		"the web framework stays replaceable behind http"},
	{"go.etcd.io/bbolt", []string{"store", "store/boltfile", "store/raftlog", "internal/transfer", "internal/transfer/foreign"},
		"all that a node keeps on disk is store's; the others sort keys in passing, and read etcd's snapshots"},
	{"github.com/tidwall/btree", []string{"store"},
		"the buffer over the file is store's"},
	{"github.com/hanwen/go-fuse", []string{"internal/testutil/faultfs"},
		"no file system in the binary"},
	{"github.com/hashicorp/raft-wal", []string{"store/raftlog"},
		"which log store is used is its business"},
	{"github.com/hashicorp/raft-boltdb", []string{"store/raftlog"},
		"which log store is used is its business"},
	{"github.com/minio/minio-go", []string{"internal/backup/journal"},
		"object stores are one kind of its Store"},
	{"filippo.io/age", []string{"internal/backup/journal"},
		"only its files are encrypted"},
	{"github.com/spf13/cobra", []string{"cmd/holdfast"},
		"flags are read in one place and handed on as values"},
	{"github.com/spf13/viper", []string{"cmd/holdfast"},
		"settings are read in one place and handed on as values"},
	{"github.com/HdrHistogram/hdrhistogram-go", []string{"internal/devtools/bench"},
		"what measures a cluster is no part of a node"},
	{"github.com/anishathalye/porcupine", []string{"cluster-tests", "cluster-tests/workload"},
		"no checker in the binary"},
}

// checkFile says how one source file breaks the map; nil when it does not.
// src is as go/parser takes it: nil to read the file itself.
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

// sources finds all Go files of the module: folder below the root -> files.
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

func TestImportsFollowTheMap(t *testing.T) {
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

func TestImportMapIsSound(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range importMap {
		if seen[r.pkg] {
			t.Errorf("%s stands in the map twice", r.pkg)
		}
		if r.why == "" {
			t.Errorf("%s: no reason is given", r.pkg)
		}
		// Each line imports only what stands above it: so there is no cycle.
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

func TestImportCheckFailsOnAPlantedImport(t *testing.T) {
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

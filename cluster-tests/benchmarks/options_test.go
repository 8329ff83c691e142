package benchmarks

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

var (
	optionsOnly   = flag.String("options-only", "", "TestMeasureOptions: measure only the cells that match this `regexp`, such as '^put/256 bytes/edge/TTL'")
	optionsRounds = flag.Int("options-rounds", 1, "TestMeasureOptions: the number of rounds, each with new clusters")
	optionsTurn   = flag.Duration("options-turn", 50*time.Millisecond, "TestMeasureOptions: the CPU time of a turn of the plain operation; 20s includes the flushes of the state file")
)

// A cell gets more than minTurns if its cost seems too high, so that noise does not flag it. Those
// turns are longer by laterTurnFactor.
const minTurns, maxTurns, laterTurnFactor = 3, 11, 4

// dataOperation is an operation of the client. Each function returns an error unless the result is as expected.
type dataOperation struct {
	name    string
	unit    string
	sizes   []int
	options string                // separated by spaces
	prepare func(*dataCall) error // precedes each call, and is not measured
	call    func(*dataCall) error
}

const (
	optionsOfWrites = "token quota once token+once"
	optionsOfReads  = "token consistent"
)

var valueSizes, batchSizes, listSizes, historySizes = []int{256, 16384}, []int{2, 64}, []int{10, 1000}, []int{2, 100}

// longListSizes adds a list that does not fit into the read cache of a member.
var longListSizes = []int{10, 1000, 30_000}

var dataOperations = []dataOperation{
	{"get", "bytes", valueSizes, optionsOfReads + " TTL past", nil, func(c *dataCall) error {
		rec, _, err := c.api.Get(c.ctx, c.stored("value"), c.reads...)
		return expectResult(len(rec.Value), c.size, err)
	}},
	{"list", "keys", longListSizes, optionsOfReads + " TTL past", nil, func(c *dataCall) error {
		records, _, err := c.api.List(c.ctx, c.stored("list"), c.reads...)
		return expectResult(len(records), c.size, err)
	}},
	{"keys", "keys", listSizes, optionsOfReads + " past", nil, func(c *dataCall) error {
		keys, _, err := c.api.Keys(c.ctx, c.stored("list"), "", c.reads...)
		return expectResult(len(keys), c.size, err)
	}},
	{"count", "keys", listSizes, optionsOfReads + " past", nil, func(c *dataCall) error {
		n, _, err := c.api.Count(c.ctx, c.stored("list"), c.reads...)
		return expectResult(int(n), c.size, err)
	}},
	{"export", "keys", longListSizes, optionsOfReads + " TTL past", nil, func(c *dataCall) error {
		n := 0
		_, err := c.api.Export(c.ctx, c.stored("list"), func(client.Pair) error { n++; return nil }, c.reads...)
		return expectResult(n, c.size, err)
	}},
	{"start a watch", "keys", listSizes, "token", nil, func(c *dataCall) error {
		n, synced := 0, errors.New("in sync")
		err := c.api.Watch(c.ctx, c.stored("list"), client.Start{Init: true}, func(e client.Event) error {
			if e.Op == client.OpSync {
				return synced
			}
			n++
			return nil
		})
		return cmp.Or(expectResult(err, synced, nil), expectResult(n, c.size, nil))
	}},
	{"fill a cache", "keys", listSizes, "token TTL", nil, func(c *dataCall) error {
		cache, err := c.api.Cache(c.ctx, c.stored("list"), client.CacheOptions{})
		if err != nil {
			return err
		}
		defer cache.Close()
		return expectResult(cache.View().Len(), c.size, nil)
	}},
	{"history", "changes", historySizes, optionsOfReads, nil, func(c *dataCall) error {
		changes, _, err := c.api.History(c.ctx, c.stored("history"), client.Span{}, c.reads...)
		return expectResult(len(changes), c.size, err)
	}},
	{"changes", "changes", historySizes, optionsOfReads, nil, func(c *dataCall) error {
		n, key := 0, c.stored("history")
		_, _, err := c.api.Changes(c.ctx, key, c.spans[key], func(client.Change) error { n++; return nil }, c.reads...)
		return expectResult(n, c.size, err)
	}},
	{"transaction", "gets", batchSizes, "token TTL", nil, func(c *dataCall) error {
		return c.txn(command.VerbGet, fmt.Sprint(c.dataSet, "list/", listSizes[1], "/"))
	}},
	{"put", "bytes", valueSizes, optionsOfWrites + " TTL CAS schema", nil, (*dataCall).put},
	{"delete", "bytes", valueSizes, optionsOfWrites + " CAS", (*dataCall).put, func(c *dataCall) error {
		ok, _, err := c.api.Delete(c.ctx, c.key, c.keyOptions()...)
		c.index = 0
		return expectResult(ok, true, err)
	}},
	{"increment", "key", []int{1}, optionsOfWrites + " TTL schema", nil, func(c *dataCall) error {
		sum, _, err := c.api.Increment(c.ctx, c.key+".int", 1, c.keyOptions()...)
		return expectResult(int(sum), c.count+1, err)
	}},
	{"renew", "bytes", valueSizes, optionsOfWrites, func(c *dataCall) (err error) {
		if c.count == 0 {
			_, _, err = c.api.Put(c.ctx, c.key, jsonDocument(c.size), client.TTL(time.Hour))
		}
		return err
	}, func(c *dataCall) error {
		rec, _, err := c.api.Renew(c.ctx, c.key, c.writes...)
		return expectResult(rec.TTL, time.Hour, err)
	}},
	{"transaction", "puts", batchSizes, optionsOfWrites + " TTL CAS schema", nil, (*dataCall).putTree},
	{"delete a prefix", "keys", batchSizes, optionsOfWrites + " TTL", (*dataCall).putTree, func(c *dataCall) error {
		meta, err := c.api.DeleteTree(c.ctx, c.key+"/", c.writes...)
		return expectResult(meta.Index > c.index, true, err)
	}},
	{"import", "keys", batchSizes, "token quota TTL schema", nil, func(c *dataCall) error { return c.importTree(c.key+"/", c.size) }},
	{"copy", "keys", batchSizes, "token quota TTL schema", (*dataCall).putTree, func(c *dataCall) error {
		res, _, err := c.api.Copy(c.ctx, c.key+"/", c.key+"-copy/", client.CopyOptions{Recurse: true, Overwrite: true})
		return expectResult(int(res.Keys), c.size, err)
	}},
	{"move", "keys", batchSizes, "token quota TTL schema", (*dataCall).putTree, func(c *dataCall) error {
		res, _, err := c.api.Move(c.ctx, c.key+"/", c.key+"-moved/", client.CopyOptions{Recurse: true, Overwrite: true})
		return expectResult(int(res.Keys), c.size, err)
	}},
	{"undo", "keys", batchSizes, "token quota TTL schema", (*dataCall).putTree, func(c *dataCall) error {
		_, sum, err := c.api.Undo(c.ctx, c.key+"/", client.UndoOptions{Change: c.index})
		return expectResult(int(sum.Deleted), c.size, err)
	}},
	{"lock and unlock", "bytes", valueSizes[:1], "token quota schema", nil, func(c *dataCall) error {
		lock, err := c.api.Lock(c.ctx, c.key, client.LockOptions{Value: jsonDocument(c.size)})
		if err != nil {
			return err
		}
		return lock.Unlock(c.ctx)
	}},
}

// costReasons explains the cells that may cost over a third more than the plain operation.
var costReasons = []struct{ cells, reason string }{
	{`once$`, "stores the result"},
	{`^(list|export|fill a cache|transaction/.*gets)/.*/TTL$`, "reads each deadline"},
	{`/64 .*/TTL$`, "updates each deadline"},
	{`/schema$`, "parses each value"},
	{`/consistent$`, "asks the voters"},
	{`^count/.*/past$`, "visits each key"},
	{`/past$`, "reads the history"},
}

// TestMeasureOptions measures the CPU time of each data operation with each option, relative to the plain operation.
// Run it with make bench-options.
//
// The options of an operation take short turns in random order, and the median counts. That cancels the drift of the
// machine, and leaves out the turns that happen to pay for a flush of earlier writes.
func TestMeasureOptions(t *testing.T) {
	requireMeasureFlag(t, "make bench-options")
	only, err := regexp.Compile(*optionsOnly)
	if err != nil {
		t.Fatal(err)
	}
	var costs optionCosts
	for range *optionsRounds {
		t.Run("round", func(t *testing.T) {
			clusters := map[bool]*optionsCluster{false: startOptionsCluster(t, false), true: startOptionsCluster(t, true)}
			time.Sleep(6 * time.Second) // reads should find their keys in the state file
			for _, op := range dataOperations {
				for _, size := range op.sizes {
					for _, place := range []string{"voter", "learner", "edge"} {
						name := fmt.Sprintf("%s/%d %s/%s", op.name, size, op.unit, place)
						options := slices.DeleteFunc(strings.Fields("plain "+op.options), func(o string) bool { return !only.MatchString(name + "/" + o) })
						if len(options) == 0 || (op.name == "undo" && place == "edge") { // edges do not serve undos
							continue
						}
						var cells []*optionsCell
						for _, o := range slices.Compact(slices.Insert(options, 0, "plain")) {
							cells = append(cells, clusters[strings.HasPrefix(o, "token")].cell(op, size, place, o))
						}
						if err := measureInTurns(costs.row(name), cells); err != nil {
							t.Errorf("%s: %v", name, err)
						}
					}
				}
			}
		})
	}
	costs.publication().publish(t)
}

// measureInTurns adds the costs of the cells to row. The first cell is the plain operation. All cells make the same
// number of calls, so that the fixed cost of a turn weighs the same in each.
func measureInTurns(row *measurement, cells []*optionsCell) error {
	plain, perWorker := cells[0], 1
	for range 3 {
		cost, err := plain.turn(perWorker)
		if err != nil {
			return err
		}
		perWorker = max(1, int(*optionsTurn/cost)/plain.workers())
	}
	for turn := 1; turn <= minTurns || (turn <= maxTurns && len(cells) > 1); turn++ {
		costs := make([]time.Duration, len(cells))
		for _, i := range rand.Perm(len(cells)) {
			var err error
			if costs[i], err = cells[i].turn(perWorker); err != nil {
				return err
			}
		}
		for i, c := range cells {
			row.add(c.option, cpuPerCall.name, 1000*millis(costs[i]))
			row.add(c.option, relativeCost.name, float64(costs[i])/float64(costs[0]))
		}
		if turn == minTurns {
			perWorker *= laterTurnFactor
		}
		if turn >= minTurns && turn%2 == 1 {
			cells = slices.DeleteFunc(cells, func(c *optionsCell) bool { return c != plain && costReason(row, c.option) != unexplained })
		}
	}
	return nil
}

// optionsCluster has three voters, a learner, and an edge that holds the prefix edge/.
type optionsCluster struct {
	*harness.Cluster
	ctx     context.Context
	clients map[string]*client.Client // by place
	past    uint64                    // a revision after which a tenth of each list was overwritten
	spans   map[string]client.Span    // the changes of the keys with a history
}

func startOptionsCluster(t *testing.T, acl bool) *optionsCluster {
	flags := []string{"--idempotency-bytes", "4GiB"}
	if acl {
		flags = append(flags, "--acl", "--acl-default", "allow") // the harness has no token
	}
	c := &optionsCluster{ctx: t.Context(), clients: map[string]*client.Client{}, spans: map[string]client.Span{}}
	c.Cluster = harness.NewClusterWithEdges(t, append(harness.AndLearner(harness.Voters), harness.Spec{Name: "s1", Site: "shop", Home: false, Role: command.RoleEdge}), harness.WithFlags(flags...))
	for _, n := range c.Others(c.Node("s1")) {
		c.Start(n)
	}
	leader, token := c.WaitLeader(), ""
	c.WaitReady(c.Node("e1"))
	connect := func(n *harness.Node) *client.Client {
		api, err := client.New(client.Config{Addresses: []string{n.HTTP}, Token: token})
		c.Must(err)
		t.Cleanup(api.Close)
		return api
	}
	admin := connect(leader)
	if acl {
		first, _, err := admin.BootstrapACL(c.ctx, "")
		c.Must(err)
		token = first.SecretID
		admin = connect(leader)
		_, _, err = admin.PutPolicy(c.ctx, client.Policy{Name: "load", Rules: `key_prefix "" { policy = "write" }`})
		c.Must(err)
		load, _, err := admin.PutToken(c.ctx, client.Token{Description: "load", Policies: []client.Link{{Name: "load"}}})
		c.Must(err)
		token = load.SecretID
	}
	must := func(_ client.Meta, err error) { t.Helper(); c.Must(err) }
	must(admin.SetSitePolicy(c.ctx, command.SitePolicy{Site: "shop", Prefixes: []string{"edge/"}}))
	c.Start(c.Node("s1"))
	c.WaitReady(c.Node("s1"))
	for place, n := range map[string]*harness.Node{"voter": leader, "learner": c.Node("e1"), "edge": c.Node("s1")} {
		c.clients[place] = connect(n)
		must(admin.SetQuota(c.ctx, place+"/quota/", command.QuotaLimits{MaxKeys: 1 << 30, MaxBytes: 1 << 40}))
		for match, rules := range map[string]command.SchemaRules{
			"*.int":  {Format: "int", JSONSchema: []byte(`{"minimum": 0}`)},
			"*[0-9]": {Format: "json", JSONSchema: []byte(`{"required": ["id"], "properties": {"hosts": {"items": {"type": "string"}}}}`)},
		} {
			must(admin.SetSchema(c.ctx, command.Schema{Prefix: place + "/schema/", Match: match, SchemaRules: rules}))
		}
	}
	c.past = c.storeDataSets(1)
	c.storeDataSets(10)
	for _, size := range historySizes {
		call := dataCall{optionsCell: c.cell(dataOperation{}, size, "voter", "plain")}
		call.key, call.size = call.stored("history"), valueSizes[0]
		for range size {
			c.Must(call.put())
			c.spans[call.key] = client.Span{From: cmp.Or(c.spans[call.key].From, call.index), To: call.index}
		}
	}
	return c
}

// storeDataSets writes the values that are read, and one part in so many of each list. It returns the last revision.
func (c *optionsCluster) storeDataSets(parts int) (revision uint64) {
	for _, option := range []string{"plain", "TTL"} {
		call := dataCall{optionsCell: c.cell(dataOperation{}, 0, "voter", option)}
		for _, call.size = range longListSizes {
			c.Must(call.importTree(call.stored("list"), call.size/parts))
		}
		for _, call.size = range valueSizes {
			call.key = call.stored("value")
			c.Must(call.put())
		}
		revision = call.index
	}
	return revision
}

// cpuTime returns the CPU time of the nodes and of this process.
func (c *optionsCluster) cpuTime() time.Duration {
	sum := cpuTimeOf(c.T, os.Getpid())
	for _, n := range c.Nodes {
		sum += processorTime(c.Cluster, n)
	}
	return sum
}

// optionsCell is one operation with one size, place and option.
type optionsCell struct {
	*optionsCluster
	op              dataOperation
	size            int
	option          string
	prefix, dataSet string // the prefixes for writes and for reads
	api             *client.Client
	ttl             time.Duration
	reads           []client.ReadOption
	writes          []client.WriteOption
	calls           []dataCall
}

func (c *optionsCluster) cell(op dataOperation, size int, place, option string) *optionsCell {
	cell := &optionsCell{optionsCluster: c, op: op, size: size, option: option, api: c.clients[place], dataSet: "edge/permanent/"}
	cell.prefix = fmt.Sprintf("%s/%s/%08x/", place, strings.ReplaceAll(option, "+", "-"), rand.Uint32())
	switch option {
	case "TTL":
		cell.ttl, cell.dataSet = time.Hour, "edge/expiring/"
	case "once", "token+once":
		cell.writes = []client.WriteOption{client.Once()}
	case "consistent":
		cell.reads = []client.ReadOption{client.Consistent()}
	case "past":
		cell.reads = []client.ReadOption{client.AtRevision(c.past, 0)}
	}
	return cell
}

// workers returns the number of concurrent callers.
func (c *optionsCell) workers() int {
	if c.size == c.op.sizes[0] {
		return 32
	}
	return 8
}

// turn returns the CPU time per call.
func (c *optionsCell) turn(perWorker int) (time.Duration, error) {
	n := perWorker * c.workers()
	for len(c.calls) < n {
		c.calls = append(c.calls, dataCall{optionsCell: c, key: fmt.Sprint(c.prefix, len(c.calls))})
	}
	if c.op.prepare != nil {
		if err := c.runCalls(n, c.op.prepare); err != nil {
			return 0, err
		}
	}
	before := c.cpuTime()
	err := c.runCalls(n, func(call *dataCall) error {
		defer func() { call.count++ }()
		return c.op.call(call)
	})
	return (c.cpuTime() - before) / time.Duration(n), err
}

// runCalls runs fn for the first n calls, and waits until the learner has applied any writes.
func (c *optionsCell) runCalls(n int, fn func(*dataCall) error) error {
	var workers sync.WaitGroup
	errs := make([]error, c.workers())
	for w := range errs {
		workers.Go(func() {
			for i := w; i < n && errs[w] == nil; i += len(errs) {
				errs[w] = fn(&c.calls[i])
			}
		})
	}
	workers.Wait()
	_, _, err := c.clients["learner"].Count(c.ctx, "none/", client.Consistent())
	if err = cmp.Or(cmp.Or(errs...), err); err != nil {
		return fmt.Errorf("%s: %w", c.option, err)
	}
	return nil
}

// dataCall is one of a turn's calls. It uses the same key in each turn.
type dataCall struct {
	*optionsCell
	key   string
	index uint64 // the revision of the last put
	count int    // the number of earlier turns
}

// stored returns the key or the prefix of the given kind in the data set.
func (c *dataCall) stored(kind string) string { return fmt.Sprint(c.dataSet, kind, "/", c.size, "/") }

func (c *dataCall) keyOptions() []client.WriteOption {
	switch c.option {
	case "TTL":
		return []client.WriteOption{client.TTL(c.ttl)}
	case "CAS":
		return []client.WriteOption{client.CAS(c.index)}
	}
	return c.writes
}

func (c *dataCall) put() error {
	ok, meta, err := c.api.Put(c.ctx, c.key, jsonDocument(c.size), c.keyOptions()...)
	c.index = meta.Index
	return expectResult(ok, true, err)
}

func (c *dataCall) putTree() error {
	if c.option == "CAS" {
		return c.txn(command.VerbCAS, c.key+"/")
	}
	return c.txn(command.VerbSet, c.key+"/")
}

func (c *dataCall) txn(verb command.Verb, prefix string) error {
	ops := make([]client.TxnOp, c.size)
	for i := range ops {
		ops[i] = (client.TxnOp{Verb: verb, Key: fmt.Sprint(prefix, i)})
		if verb.Writes() {
			ops[i].Value, ops[i].TTL = jsonDocument(valueSizes[0]), c.ttl
		}
		if verb == command.VerbCAS {
			ops[i].Index = c.index
		}
	}
	res, meta, err := c.api.Txn(c.ctx, ops, c.writes...)
	c.index = meta.Index
	return expectResult(len(res.Records), c.size, err)
}

func (c *dataCall) importTree(prefix string, keys int) error {
	ttl := ""
	if c.ttl > 0 {
		ttl = c.ttl.String()
	}
	res, err := c.api.Import(c.ctx, func(yield func(client.Pair, error) bool) {
		for i := 0; i < keys && yield(client.Pair{Key: fmt.Sprint(prefix, i), Value: jsonDocument(valueSizes[0]), TTL: ttl}, nil); i++ {
		}
	}, client.ImportOptions{})
	return expectResult(int(res.Records), keys, err)
}

// jsonDocument returns a new JSON object whose size is the given multiple of 32 bytes.
func jsonDocument(size int) []byte {
	b := fmt.Appendf(make([]byte, 0, size), `{"id":"%013x","hosts":[`, rand.Uint64()>>12)
	for len(b)+32 < size {
		b = append(b, `"web-1.rack-2.east.example.com",`...)
	}
	return append(b[:len(b)-1], "]}"...)
}

func expectResult[T comparable](got, want T, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return err
}

var cpuPerCall, relativeCost = metric{name: "microseconds"}, metric{name: "ratio"}

// optionCosts has a row for each operation, size and place, with a series for each option.
type optionCosts []*measurement

func (c *optionCosts) row(name string) *measurement {
	if i := slices.IndexFunc(*c, func(r *measurement) bool { return r.Name == name }); i >= 0 {
		return (*c)[i]
	}
	*c = append(*c, &measurement{Name: name})
	return (*c)[len(*c)-1]
}

func (c optionCosts) publication() publication {
	options := strings.Fields(optionsOfWrites + " TTL CAS schema consistent past")
	var b strings.Builder
	fmt.Fprintf(&b, "| Operation | Size | At | Plain, µs | %s | Reason |\n|---|---|---|--:|%s---|\n", strings.Join(options, " | "), strings.Repeat("--:|", len(options)))
	for _, r := range c {
		plain, ok := r.figure("plain", cpuPerCall)
		fmt.Fprintf(&b, "| %s | %s |", strings.ReplaceAll(r.Name, "/", " | "), formatValue(plain, ok))
		var reasons []string
		for _, o := range options {
			text := formatValue(r.figure(o, relativeCost))
			if reason := costReason(r, o); reason != "" {
				text, reasons = "**"+text+"**", append(reasons, reason)
			}
			fmt.Fprintf(&b, " %s |", text)
		}
		fmt.Fprintf(&b, " %s |\n", strings.Join(slices.Compact(reasons), "; "))
	}
	return publication{name: "options", text: b.String(), figures: c}
}

const unexplained = "unexplained"

// costReason returns why an option costs over a third more than the plain operation, or "" if it does not.
func costReason(row *measurement, option string) string {
	if ratio, _ := row.figure(option, relativeCost); ratio <= 4.0/3 {
		return ""
	}
	for _, r := range costReasons {
		if regexp.MustCompile(r.cells).MatchString(row.Name + "/" + option) {
			return r.reason
		}
	}
	return unexplained
}

package http

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	nethttp "net/http"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// maxDeployBody has room for the largest deploy in JSON.
	maxDeployBody = 32 << 20
	// maxDeployCommas bounds the memory for decoding a body of very many tiny elements.
	maxDeployCommas = 1 << 20
	// maxDeployChecks limits the keys that a deploy checks one by one.
	maxDeployChecks = 100_000

	hintDeploySize = "deploy to narrower prefixes, or write the keys in several revisions with PUT /v1/bulk or holdfast kv import"
)

var (
	errPrefixChanged = &Problem{
		Status: nethttp.StatusConflict, Code: CodeChanged,
		Text: "The keys under the prefix have changed, and nothing was written", Hint: "read the prefix again, and review its changes",
	}
)

// deploy is the state of one PUT /v1/deploy request.
type deploy struct {
	command.DeployRequest
	x      *Exchange
	prefix string
	named  map[string]bool // the full names of Keys
	// cas is set if the client has given the revision of the condition. Otherwise a deploy that prunes uses the current one.
	cas bool
	// condition is nil if the deploy neither prunes nor has cas.
	condition *command.PrefixCondition
}

// putDeploy serves PUT /v1/deploy/PREFIX.
func (s *Server) putDeploy(x *Exchange) error {
	d := &deploy{x: x, prefix: x.PathArg(), cas: x.Query.Has(ParamCAS)}
	if err := d.decode(); err != nil {
		return err
	}
	request := d.identity()
	wrapped, err := x.idempotent(request)
	if err != nil {
		return err
	}

	c, effects, err := d.plan()
	if err == nil {
		err = x.Review(func(p *command.Plan) error {
			if (len(effects.Effects) > 0 || x.IsDryRun()) && x.isRepeated(request) {
				return x.MayPropose(c)
			}
			p.Merge(effects)
			return x.tryWrite(p, c, errPrefixChanged)
		})
	}
	if err != nil {
		return err
	}

	var planned command.Command = c
	if once, ok := wrapped.(*command.Once); ok {
		once.Command, planned = c, once
	}
	res, err := x.Propose(planned)
	switch {
	case err != nil:
		return err
	case !res.OK:
		return errPrefixChanged
	}
	return x.ReplyValue(true)
}

// decode reads and validates the request.
func (d *deploy) decode() error {
	x := d.x
	body, err := x.ReadBody(maxDeployBody, "Deploy is too large", hintDeploySize)
	revision, casErr := x.Query.Number(ParamCAS)
	patterns, patternErr := x.Query.ignoredPatterns()
	switch err = cmp.Or(err, casErr, patternErr, CheckKey(d.prefix)); {
	case err != nil:
		return err
	case d.prefix != "" && !strings.HasSuffix(d.prefix, "/"):
		return BadRequest("Invalid prefix: it does not end with a slash").Advise("add a slash to the path")
	case bytes.Count(body, []byte(",")) > maxDeployCommas:
		return TooLarge("Deploy is too large: its body has too many elements", hintDeploySize)
	}
	if err := DecodeStrictly(body, &d.DeployRequest); err != nil {
		return BadRequest("Failed to parse body: " + err.Error())
	}
	if err := d.checkSize(); err != nil && (!d.Prune || len(d.Ignore) > command.MaxDeployIgnored) { // prune counts only the keys that change
		return err
	}
	if d.named, err = d.checkKeys(); err != nil {
		return err
	}

	switch {
	case !d.cas && !d.Prune && len(d.Keys) == 0:
		return BadRequest("Invalid request: the deploy has no keys").Advise("list the keys to set or delete in the field Keys")
	case d.Prune && patterns != nil:
		return BadRequest("Conflicting flags: ignore cannot be used with Prune").Advise("list the keys to keep in the field Ignore")
	case !d.cas && !d.Prune:
		return nil
	case d.Prune && !x.MayReadTree(d.prefix):
		return Forbidden(fmt.Sprintf("Permission denied: pruning needs to read all keys under %q", d.prefix), "use a narrower prefix, or another token")
	}
	d.condition = &command.PrefixCondition{Revision: revision, Ignore: d.Ignore, Patterns: patterns}
	if d.prefix == "" && x.Root() != "" { // The token cannot see a key that is named like its root.
		d.condition.Ignore = append(d.condition.Ignore, "")
	}
	return x.needSomeKeyUnder(d.prefix)
}

func (d *deploy) checkSize() error {
	if err := d.CheckSize(d.prefix); err != nil {
		return TooLarge("Nothing was written, because "+err.Error(), hintDeploySize)
	}
	return nil
}

// checkKeys validates the keys and their values, and returns the set of their full names.
func (d *deploy) checkKeys() (map[string]bool, error) {
	named := make(map[string]bool, len(d.Keys))
	for _, k := range d.Keys {
		key := d.prefix + k.Key
		switch err := cmp.Or(CheckKey(key), d.x.doubt(d.x.s.CheckRecord(key, k.Value))); {
		case err != nil:
			return nil, err
		case key == "" || (key[0] == '/' && !k.Delete):
			return nil, BadRequest("Invalid key: it is empty or begins with a slash")
		case named[key]:
			return nil, BadRequest(fmt.Sprintf("Invalid request: the key %q is listed twice", k.Key))
		case k.Delete && (len(k.Value) > 0 || k.Flags != 0):
			return nil, BadRequest(fmt.Sprintf("Invalid request: the key %q is deleted, but has a value or flags", k.Key))
		}
		named[key] = true
	}
	return named, nil
}

// command returns the deploy of the current Keys.
func (d *deploy) command() *command.Deploy {
	c := &command.Deploy{Prefix: d.prefix, Keys: command.Txn{Ops: make([]command.TxnOp, len(d.Keys))}}
	for i, k := range d.Keys {
		c.Keys.Ops[i] = command.TxnOp{Verb: command.VerbSet, Key: d.prefix + k.Key, Value: k.Value, Flags: k.Flags}
		if k.Delete {
			c.Keys.Ops[i].Verb = command.VerbDelete
		}
	}
	return c
}

// identity returns a command that stands for the request, whatever the state is. It is hashed, and never proposed.
func (d *deploy) identity() command.Command {
	c := d.command()
	if d.condition != nil {
		c.If = &command.PrefixCondition{Revision: d.condition.Revision, Ignore: d.Ignore, Counted: d.cas}
	}
	if d.Prune {
		c.Keys.Ops = append(c.Keys.Ops, command.TxnOp{Verb: command.VerbDeleteTree, Key: d.prefix})
	}
	return c
}

// read calls fn with a view to plan on. With cas, any replica that has the revision will do, because the state
// machine rejects the deploy if the prefix has changed since.
func (d *deploy) read(fn func(command.View) error) error {
	o := command.ReadOptions{Mode: command.ReadConsistent}
	if d.cas && d.condition.Revision > 0 { // 0 stands for an empty prefix, and says nothing about the replica
		o = command.ReadOptions{Mode: command.ReadStale, MinRevision: d.condition.Revision}
	}
	_, err := d.x.Store.Read(d.x.Context(), o, fn)
	return err
}

// plan returns the command for the request, and its effects. It leaves a failed condition to the state machine,
// which knows whether the request repeats one that has succeeded.
func (d *deploy) plan() (c *command.Deploy, effects command.Plan, err error) {
	caller, err := d.x.caller()
	if err != nil {
		return nil, effects, err
	}
	given := slices.Clip(d.Keys)
	err = d.read(func(v command.View) (err error) {
		change := command.BulkChange{Prefix: d.prefix}
		d.Keys = given
		if d.Prune {
			if change.Pruned, err = d.prune(v); err != nil {
				return err
			}
		}
		for _, k := range d.Keys {
			change.Keys = append(change.Keys, command.BulkKey{Key: d.prefix + k.Key, Delete: k.Delete})
		}
		if effects, err = caller.Bulk(v, change, nil); err != nil {
			return err
		}
		c = d.command()
		return d.addCondition(v, c)
	})
	return c, effects, err
}

// prune leaves out the keys that would not change, and adds the deletes of the keys that the request does not name. It
// returns the value of command.BulkChange.Pruned.
func (d *deploy) prune(v command.View) (lost int, err error) {
	var changed, deleted []command.DeployKey
	guarded := map[string]bool{} // the named keys that the condition covers
	err = d.condition.Scan(v.ScanKeys, d.prefix, func(key string, _ uint64) bool {
		name := strings.Clone(key[len(d.prefix):])
		if d.named[key] {
			guarded[name] = true
		} else {
			deleted = append(deleted, command.DeployKey{Key: name, Delete: true})
		}
		return len(deleted) <= command.MaxDeployKeys
	})
	if err != nil {
		return 0, err
	}
	v.BorrowValues()
	for i, k := range slices.Concat(d.Keys, deleted) {
		switch old, err := v.Get(d.prefix + k.Key); {
		case errors.Is(err, command.ErrKeyNotFound):
			lost--
		case err != nil:
			return 0, err
		case i >= len(d.Keys):
			lost++
		case !k.Delete && guarded[k.Key] && old.Copied().Equal(command.Content{Value: k.Value, Flags: k.Flags}):
			continue
		}
		changed = append(changed, k)
	}
	if len(guarded) == 0 { // Every reader loses its keys, however many new ones there are.
		lost = len(deleted)
	}
	d.Keys = changed
	return lost, d.checkSize()
}

// addCondition makes c fail if the prefix has changed.
func (d *deploy) addCondition(v command.View, c *command.Deploy) error {
	cond := d.condition
	if cond == nil {
		return nil
	}
	if !d.cas {
		cond.Revision = v.Revision()
	}
	if !d.x.MayReadTree(d.prefix) { // The keys that the token cannot see do not count.
		checks, err := d.checksOfKeys(v)
		c.Keys.Ops = append(checks, c.Keys.Ops...)
		return err
	}
	supported, err := command.AllSupport(v, command.ProtocolPatterns)
	if err != nil {
		return err
	} else if !supported {
		cond.Patterns = nil // During an upgrade, the condition is stricter.
	}
	c.If, cond.Count = cond, 0
	err = d.scanPlanned(v, func(string, uint64) bool { cond.Count++; return true })
	cond.Counted = err == nil
	if errors.Is(err, command.ErrCompacted) {
		return nil
	}
	return err
}

// scanPlanned calls fn for each key that the condition covers, as it was at the condition's revision.
func (d *deploy) scanPlanned(v command.View, fn func(key string, modified uint64) bool) error {
	cond := d.condition
	switch last, err := v.PrefixRevision(d.prefix); {
	case err != nil || cond.Revision == 0:
		return err
	case last <= cond.Revision:
		return cond.Scan(v.ScanKeys, d.prefix, fn)
	}
	return cond.Scan(func(prefix, after string, fn func(string, uint64) bool) error {
		return v.ScanKeysAt(command.Range{Prefix: prefix, After: after}, cond.Revision, fn)
	}, d.prefix, fn)
}

// checksOfKeys states the condition as one check for each key that is named, exists in v or has existed at the revision.
func (d *deploy) checksOfKeys(v command.View) (checks []command.TxnOp, err error) {
	if v.Given(d.condition.Revision) != nil { // The revision belongs to a history that the cluster has lost.
		return nil, errPrefixChanged
	}
	revisions := map[string]uint64{}
	for key := range d.named {
		revisions[key] = 0
	}
	note := func(key string, modified uint64) bool {
		revisions[strings.Clone(key)] = modified
		return len(revisions) <= maxDeployChecks
	}
	err = d.condition.Scan(v.ScanKeys, d.prefix, func(key string, _ uint64) bool { return note(key, 0) })
	if err = cmp.Or(err, d.scanPlanned(v, note)); err == nil && len(revisions) > maxDeployChecks {
		return nil, TooLarge(fmt.Sprintf("Nothing was written, because the deploy would have to check more than %d keys", maxDeployChecks), hintDeploySize)
	}
	for _, key := range slices.Sorted(maps.Keys(revisions)) {
		check := command.TxnOp{Verb: command.VerbCheckIndex, Key: key, Index: revisions[key]}
		if check.Index == 0 {
			check.Verb = command.VerbCheckNotExists
		}
		checks = append(checks, check)
	}
	return checks, err
}

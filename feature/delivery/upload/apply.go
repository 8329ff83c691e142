package upload

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
)

// CheckSize returns an error if the plan is too large for a deploy.
func (p *Plan) CheckSize() error { return new(p.request()).CheckSize(p.source.Prefix) }

// Send makes the changes in one revision. It returns [client.ErrPrefixChanged] if a key on which the plan depends has
// changed since the listing, or any key that the source does not exclude since Options.CAS.
func (p *Plan) Send(ctx context.Context, opts ...client.WriteOption) (meta client.Meta, err error) {
	if len(p.Changes) > 0 {
		opts = append(opts, client.Once())
	}
	if len(p.Changes) > 0 || p.options.CAS != nil {
		request := p.request()
		request.Ignore = p.ignored()
		opts = append(opts, client.CAS(*cmp.Or(p.options.CAS, &p.revision)), client.IgnoreChanges(p.source.Patterns()...))
		return p.client.Deploy(ctx, p.source.Prefix, request, opts...)
	} else if len(opts) > 0 {
		return p.await(ctx, opts)
	}
	return meta, nil
}

// Apply is like Send, and also updates the origin of the files.
func (p *Plan) Apply(ctx context.Context, opts ...client.WriteOption) (client.Meta, error) {
	meta, err := p.Send(ctx, opts...)
	if err != nil && !errors.Is(err, command.ErrAwaitTimeout) && !errors.Is(err, command.ErrNotJournaled) {
		return meta, err
	}
	for _, o := range p.parts {
		if o.Revision != 0 && o.returns() {
			o.advance(ctx, p.client, p.source, p.options.Prune)
		}
	}
	return meta, err
}

// await waits as opts demand for the state of a plan without changes. An upload may be repeated because the sites or
// journals did not confirm the first time, and a transaction that only reads waits for the state that it has read.
func (p *Plan) await(ctx context.Context, opts []client.WriteOption) (client.Meta, error) {
	key := p.source.Prefix
	if len(p.Unchanged) > 0 {
		key = p.Unchanged[0].Key
	}
	_, meta, err := p.client.Txn(ctx, []client.TxnOp{{Verb: command.VerbGetOrEmpty, Key: key}}, opts...)
	meta.Index = max(meta.Index, meta.Applied)
	return meta, err
}

func (p *Plan) request() (r command.DeployRequest) {
	for _, c := range p.Changes {
		name := c.Key[len(p.source.Prefix):]
		r.Keys = append(r.Keys, command.DeployKey{Key: name, Value: c.New.Value, Flags: c.New.Flags, Delete: c.Action == keysync.Delete})
	}
	return r
}

// ignored returns the names whose changes cannot affect the plan, such as the heartbeats of an application that shares
// the prefix. If there are too many, it prefers those that were written last, which are the likeliest to be written again.
func (p *Plan) ignored() (names []string) {
	prefix, reviewed := p.source.Prefix, p.options.CAS != nil
	kept := map[string]bool{}
	for _, key := range slices.Concat(p.Extra, p.Locked) {
		kept[key] = !reviewed
	}
	used := map[string]bool{} // the folders that have keys of the source
	for _, r := range p.source.Records {
		for folder := range command.Folders(r.Key[len(prefix):]) {
			used[folder] = true
		}
	}
	widest := func(name string) string {
		for folder := range command.Folders(name) {
			leftAlone := !used[folder] && !reviewed && !p.options.Prune
			if folder != "" && (leftAlone || p.source.excludes(folder)) {
				return folder
			}
		}
		if strings.HasSuffix(name, "/") { // It would stand for the keys below it too.
			return ""
		}
		return name
	}

	others := slices.DeleteFunc(slices.Clone(p.listed), func(r command.Record) bool { return !kept[r.Key] && !p.source.ignores(r) })
	slices.SortFunc(others, func(a, b command.Record) int { return cmp.Compare(b.ModifyRevision, a.ModifyRevision) })
	seen := map[string]bool{"": true}
	add := func(name string) {
		if !seen[name] && len(names) < command.MaxDeployIgnored {
			names, seen[name] = append(names, name), true
		}
	}
	for _, r := range others {
		add(widest(r.Key[len(prefix):]))
	}
	return names
}

// FirstDifference returns a key that the two plans treat differently, or "" if they make the same changes to the same values.
func (p *Plan) FirstDifference(other *Plan) string {
	for i := range max(len(p.Changes), len(other.Changes)) {
		switch {
		case i == len(p.Changes):
			return other.Changes[i].Key
		case i == len(other.Changes):
			return p.Changes[i].Key
		}
		if a, b := p.Changes[i], other.Changes[i]; a.Key != b.Key || a.Old.ModifyRevision != b.Old.ModifyRevision {
			return min(a.Key, b.Key)
		}
	}
	return ""
}

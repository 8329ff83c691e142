package remotecopy

import (
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// PreviewOfMirror is the Reason of a job that previews a mirror, to which schemas do not apply. Earlier
// releases accept it, unlike a new field.
const PreviewOfMirror = "preview of a mirror"

// schemasIn returns the schemas in v, or nil if none can apply to the scope.
func (c *call) schemasIn(v command.View) (*valueschema.Set, error) {
	if c.Schemas == nil {
		return nil, nil
	}
	schemas, err := c.Schemas.Read(v)
	if err != nil || !schemas.MayCover(c.scope.Prefix) {
		return nil, err
	}
	return schemas, nil
}

// validate returns a rejection for each item that violates a schema.
func (c *call) validate(ctx context.Context, items []Item) (invalid []Rejection, err error) {
	var schemas *valueschema.Set
	err = c.view(ctx, readConsistent, func(v command.View) (err error) {
		schemas, err = c.schemasIn(v)
		return err
	})
	if err != nil || schemas == nil {
		return nil, err
	}
	ctx = provenance.WithAuthor(ctx, &c.Author)
	for i, it := range items {
		if it.Deleted || !it.loaded() || c.scope.Excepts(it.Key) {
			continue
		}
		err := schemas.Validate(ctx, c.scope.Prefix+it.Key, it.Value)
		if v, ok := errors.AsType[*command.Violation](err); ok {
			v.Key = it.Key // the prefix may include a token's root
			invalid = append(invalid, Rejection{i, v.Unwrap().Error()})
		} else if err != nil {
			return nil, err
		}
	}
	return invalid, nil
}

// applyValid applies a batch. If the leader finds a violation, it repeats the batch without the invalid items.
func (c *call) applyValid(ctx context.Context, b *Batch, items []Item) (a Applied, fenced bool, err error) {
	if a, fenced, err = c.apply(ctx, b, items, nil); !errors.Is(err, command.ErrSchemaViolation) {
		return a, fenced, err
	}
	invalid, err := c.validate(ctx, items)
	if err != nil {
		return Applied{}, false, err
	}
	return c.apply(ctx, b, items, invalid)
}

// violations returns, by key, why the schemas of a target would reject the source's side of the pairs.
func (t *Task) violations(ctx context.Context, from *Snapshot, target int, info *Info, pairs []pair) (map[string]string, error) {
	reasons := map[string]string{}
	if !info.Schemas || t.Spec.Reason == PreviewOfMirror {
		return reasons, nil
	}
	var keys []string
	for _, p := range pairs {
		if p.from != nil {
			keys = append(keys, p.from.Key)
		}
	}
	return reasons, from.lookUp(ctx, keys, true, func(items []Item) error {
		applied, err := t.To[target].Apply(ctx, Batch{Items: items, ValidateOnly: true})
		for _, r := range applied.Rejected {
			if r.Index < 0 || r.Index >= len(items) {
				return errBadPage
			}
			reasons[items[r.Index].Key] = r.Reason
		}
		return err
	})
}

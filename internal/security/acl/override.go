package acl

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// A member that cannot apply entries, as when its disk has failed or it is paused, would keep accepting
// tokens that have been deleted or restricted since. It therefore compares each token that its clients
// use with the leader's, and keeps the leader's version in memory if the two differ. It also
// accepts new tokens, so that an operator can resume a paused learner after rotating a token.

// TokenCheck is a member's request to compare tokens with the leader's.
type TokenCheck struct {
	// Digests maps the hash of each token's secret to the digest of the records that the member uses.
	Digests map[string][]byte `json:"digests,omitempty"`
}

// TokenChanges is the leader's response to a TokenCheck.
type TokenChanges struct {
	// Version changes whenever the response to the same request may change.
	Version  string `json:"version"`
	Epoch    uint64 `json:"epoch"`
	Revision uint64 `json:"revision"`
	// Changed holds the records of the tokens whose digests differ. A deleted token has none.
	Changed map[string]tokenRecords `json:"changed,omitempty"`
}

// Compare responds to the request from the leader's view v. The caller must have read version before
// it opened v.
func (c TokenCheck) Compare(v command.View, version string) (TokenChanges, error) {
	changes := TokenChanges{Version: version, Epoch: v.Cluster().Epoch, Revision: v.Revision(), Changed: map[string]tokenRecords{}}
	for hash, digest := range c.Digests {
		records, err := readTokenRecords(v, hash)
		if err != nil {
			return TokenChanges{}, err
		}
		if !slices.Equal(digest, records.digest()) {
			changes.Changed[hash] = records
		}
	}
	return changes, nil
}

// tokenRecords holds a token with its roles, policies and certificate names, ordered by the names of
// their settings. It implements Records.
type tokenRecords []command.Setting

// readTokenRecords returns the records of the token with the given hash, or none if it does not exist.
func readTokenRecords(r Records, hash string) (tokenRecords, error) {
	t, err := TokenBySecret(r, hash)
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	policies, err := policiesOf(r, t)
	if err != nil {
		return nil, err
	}
	names := slices.Concat([]string{spaceTokens + hash}, under(spaceNames, t.Certificates), under(spaceRoles, t.Roles), under(spacePolicies, policies))
	slices.Sort(names)
	var records tokenRecords
	for _, name := range slices.Compact(names) {
		if err := r.Settings(name, "", func(s command.Setting) bool {
			if s.Name == name {
				s.Name, s.Value = name, slices.Clone(s.Value) // they must outlive the view
				records = append(records, s)
			}
			return false
		}); err != nil {
			return nil, err
		}
	}
	return records, nil
}

func (t tokenRecords) digest() []byte {
	sum := sha256.Sum256(bytesutil.MustJSON(t))
	return sum[:]
}

// Setting implements Records.
func (t tokenRecords) Setting(name string) (value []byte, revision uint64, err error) {
	if i := slices.IndexFunc(t, func(s command.Setting) bool { return s.Name == name }); i >= 0 {
		return t[i].Value, t[i].ModifyRevision, nil
	}
	return nil, 0, nil
}

// Settings implements Records.
func (t tokenRecords) Settings(prefix, after string, fn func(command.Setting) bool) error {
	for _, s := range t {
		if strings.HasPrefix(s.Name, prefix) && s.Name > after && !fn(s) {
			break
		}
	}
	return nil
}

// Member is the node whose tokens an Overrides compares with the leader's.
type Member interface {
	// CannotApply reports whether a fault or a pause keeps the node from applying entries.
	CannotApply() bool
	// CheckTokens sends the request to the leader. It fails quickly if the node is cut off.
	CheckTokens(context.Context, TokenCheck) (TokenChanges, error)
	// OutdateSettings makes the node resolve all tokens again, even those of waiting requests.
	OutdateSettings()
}

// Overrides holds the leader's version of the tokens that have changed while a member could not apply
// entries. Each applies until the member's state has caught up with it. The zero value is ready for use,
// and it is safe for concurrent use.
type Overrides struct {
	mu      sync.Mutex
	tokens  map[string]checkedToken // by the hash of the secret, guarded by mu; each token exists or has existed
	failing bool                    // guarded by mu: Member.CannotApply at the last Refresh
	changed wake.Signal
}

// checkedToken is the result of the latest comparison of a token.
type checkedToken struct {
	digest          []byte
	version         string // empty if the leader has not responded yet
	epoch, revision uint64
	// overridden is set if records takes the place of the member's state.
	overridden bool
	records    tokenRecords
	// unknown is set if the member's state lacks the token. Such a token is recorded only if the leader
	// has it, so that invalid secrets take no memory.
	unknown bool
}

// isAfter reports whether the comparison was made with a later state than the given one.
func (t checkedToken) isAfter(epoch, revision uint64) bool {
	return cmp.Or(cmp.Compare(t.epoch, epoch), cmp.Compare(t.revision, revision)) > 0
}

// Records returns the records from which m must read the token with the given hash, which are usually
// its view v. If m cannot apply entries, the first call for a token asks the leader.
func (o *Overrides) Records(m Member, v command.View, hash string) (Records, error) {
	t, known := o.get(v, hash)
	if !known && m.CannotApply() {
		local, err := readTokenRecords(v, hash)
		if err != nil {
			return v, err
		}
		first := checkedToken{digest: local.digest(), unknown: local == nil && hash != Hash(anonymousSecret)}
		// The result serves all requests, so it must not depend on one request's context.
		o.check(context.Background(), m, map[string]checkedToken{hash: first})
		t, _ = o.get(v, hash)
	}
	if t.overridden {
		return t.records, nil
	}
	return v, nil
}

// get returns what is known about a token. It first drops an override that v has caught up with.
func (o *Overrides) get(v command.View, hash string) (t checkedToken, known bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if t, known = o.tokens[hash]; t.overridden && !t.isAfter(v.Cluster().Epoch, v.Revision()) {
		delete(o.tokens, hash)
		o.changed.Notify()
		return checkedToken{}, false
	}
	return t, known
}

// tokensPerCheck limits the size of a request, so that it does not time out on a slow link.
const tokensPerCheck = 16

// Refresh compares the tokens that have been used with the leader's again, if m cannot apply entries
// and the leader's may have changed. It should be called about once a second.
func (o *Overrides) Refresh(ctx context.Context, m Member) {
	failing := m.CannotApply()
	o.mu.Lock()
	changed := failing != o.failing
	if o.failing = failing; changed && !failing {
		maps.DeleteFunc(o.tokens, func(_ string, t checkedToken) bool { return !t.overridden })
	}
	o.mu.Unlock()
	if !failing {
		return
	}
	if changed {
		m.OutdateSettings() // the tokens that are cached have not been compared
	}
	latest, err := m.CheckTokens(ctx, TokenCheck{})
	if err != nil {
		return
	}
	o.mu.Lock()
	due := maps.Clone(o.tokens)
	o.mu.Unlock()
	maps.DeleteFunc(due, func(_ string, t checkedToken) bool { return t.version == latest.Version })
	for hashes := range slices.Chunk(slices.Collect(maps.Keys(due)), tokensPerCheck) {
		page := map[string]checkedToken{}
		for _, hash := range hashes {
			page[hash] = due[hash]
		}
		if !o.check(ctx, m, page) {
			return
		}
	}
}

// check compares tokens with the leader's, and reports whether the leader has responded. It records
// the tokens in either case, so that Refresh finds them.
func (o *Overrides) check(ctx context.Context, m Member, tokens map[string]checkedToken) bool {
	request := TokenCheck{Digests: map[string][]byte{}}
	for hash, t := range tokens {
		request.Digests[hash] = t.digest
	}
	changes, err := m.CheckTokens(ctx, request)
	if len(changes.Changed) > 0 {
		defer m.OutdateSettings()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.tokens == nil {
		o.tokens = map[string]checkedToken{}
	}
	for hash, t := range tokens {
		if err == nil {
			t.version, t.epoch, t.revision = changes.Version, changes.Epoch, changes.Revision
			if records, differs := changes.Changed[hash]; differs {
				t.overridden, t.records, t.digest = true, records, records.digest()
			}
		}
		if t.unknown && !t.overridden {
			continue
		}
		if !o.tokens[hash].isAfter(t.epoch, t.revision) { // responses can arrive out of order
			if o.tokens[hash] = t; t.overridden {
				o.changed.Notify()
			}
		}
	}
	return err == nil
}

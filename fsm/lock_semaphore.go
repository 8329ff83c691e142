package fsm

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// In Consul's recipe for semaphores, a contender takes the place of any holder whose own key is not locked.
// While that lock waits for its holder, as after a revocation, the list of holders must therefore not pass its place on.

// displacesHolder reports whether list, as the new value of key, admits a session to a semaphore and omits
// a contender that may still count itself as a holder.
func displacesHolder(b *store.Batch, key string, list []byte) (bool, error) {
	prefix, ok := strings.CutSuffix(key, command.SemaphoreSuffix)
	if !ok || !protectsHolders(b) {
		return false, nil
	}
	current, _, err := b.Get(key)
	if err != nil || len(sessionsOnlyIn(list, current.Value)) == 0 {
		return false, err
	}
	prefix += "/"
	for _, space := range []string{store.KeptName(store.SpaceDelays, prefix), retainerName(prefix)} {
		names, err := keysUnder(b, space)
		if err != nil {
			return false, err
		}
		for _, name := range names {
			id := name[len(space):]
			if strings.Contains(id, "/") || !command.IsContenderKey(name) || bytes.Contains(list, []byte(id)) {
				continue
			}
			retainer, failed := retainerOf(b, prefix+id)
			awaited, _, err := getExpiring(b, store.SpaceDelays, prefix+id)
			if err = cmp.Or(failed, err); err != nil || retainer != "" || len(awaited) > 0 {
				return true, err
			}
		}
	}
	return false, nil
}

// displacesHolder is like the function of that name, but includes the waits that the transaction's deletes will start.
func (d *draft) displacesHolder(key string, list []byte) (bool, error) {
	prefix, ok := strings.CutSuffix(key, command.SemaphoreSuffix)
	if !ok || !protectsHolders(d.b) {
		return false, nil
	}
	stored, _, failed := d.b.Get(key)
	drafted, _, err := d.Get(key)
	if err = cmp.Or(failed, err); err != nil || len(sessionsOnlyIn(list, stored.Value)) == 0 {
		return false, err
	}
	for _, id := range sessionsOnlyIn(stored.Value, list) {
		own := prefix + "/" + id
		holder, _, failed := d.b.Holder(own)
		rec, _, err := d.Get(own)
		if err = cmp.Or(failed, err); err != nil {
			return false, err
		}
		switch how := d.deletionOf(own); {
		case holder != id, how == deletedByHolder:
		case drafted.CreateRevision != stored.CreateRevision && delaysConsulLocks(d.b):
			return true, nil
		case rec.Session != id:
			if outlasts, _, err := outlastsDeletion(d.b, own, id, how); err != nil || outlasts {
				return true, err
			}
		}
	}
	return displacesHolder(d.b, key, list)
}

// sessionsOnlyIn returns the sessions that list names and other does not.
func sessionsOnlyIn(list, other []byte) []string {
	return slices.DeleteFunc(command.SessionsIn(list), func(id string) bool { return bytes.Contains(other, []byte(id)) })
}

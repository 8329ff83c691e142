package fsm

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// At protocol version 8, Consul's locks and semaphores also wait for a holder whose key is deleted. Old entries
// need these rules, which end with the first command of command.ProtocolLockRules.
//
// Such a lock gets a lock-delay whose value names the session. An empty record "s/" + session + "/" + key under
// store.SpaceDelays exists for as long as that delay, so that the client can end it by destroying the session.

func delaysConsulLocks(b *store.Batch) bool {
	return protectsHolders(b) && !b.HasUsedProtocol(command.ProtocolLockRules)
}

// delaysAfterDeletion is outlastsDeletion for a holder that does not use command.Lock.
func delaysAfterDeletion(b *store.Batch, key, holder string, how deletion) (bool, error) {
	if !delaysConsulLocks(b) {
		return false, nil
	}
	if how == deletedIndirectly {
		return true, nil
	}
	hold, _, err := b.Get(lockIndexKey(holder, key))
	if err != nil {
		return false, err
	}
	rec, _, err := b.Get(key)
	rec.Flags = cmp.Or(hold.Flags, rec.Flags)
	if list := rec.Semaphore(); list != "" && rec.Flags == command.ConsulSemaphoreFlags {
		holders, _, err := b.Get(list)
		return bytes.Contains(holders.Value, []byte(holder)), err
	}
	return rec.Flags == command.ConsulLockFlags, err // Consul's own lock clients never delete a key that is held
}

// awaitHolder starts a lock-delay that gives holder time to notice a delete.
func awaitHolder(b *store.Batch, key, holder string) error {
	s, _, err := b.Session(holder)
	if err == nil {
		err = deleteExpired(b, store.SpaceDelays, delaysPurged)
	}
	if err != nil {
		return err
	}
	// A holder that is cut off gives up when its renewals have failed for the TTL.
	return putExpiring(b, store.SpaceDelays, key, s.GiveUpTime(), []byte(holder))
}

// listedHolder returns session if key is its contender's key in a semaphore that lists it as a holder. A lock-delay
// that names the session keeps its place.
func listedHolder(b *store.Batch, key, session string) ([]byte, error) {
	contender := command.Record{Key: key, Session: session}
	if contender.Semaphore() == "" || !delaysConsulLocks(b) {
		return nil, nil
	}
	if list, _, err := b.Get(contender.Semaphore()); !bytes.Contains(list.Value, []byte(session)) {
		return nil, err
	}
	return []byte(session), nil
}

// protectListedHolders keeps the places of a semaphore's holders if key, which is being deleted, lists them.
func protectListedHolders(b *store.Batch, key string) error {
	prefix, ok := strings.CutSuffix(key, command.SemaphoreSuffix)
	if !ok || !delaysConsulLocks(b) {
		return nil
	}
	list, _, err := b.Get(key)
	for _, id := range command.SessionsIn(list.Value) {
		holder, _, err := b.Holder(prefix + "/" + id)
		if holder == id {
			err = awaitHolder(b, prefix+"/"+id, id)
		}
		if err != nil {
			return err
		}
	}
	return err
}

// listWithoutContenders returns the key of the list of holders that prefix matches without matching the keys
// of its contenders, or "" if there can be none.
func listWithoutContenders(prefix string) string {
	i := strings.LastIndexByte(prefix, '/')
	if i < 0 || i == len(prefix)-1 || !strings.HasPrefix(command.SemaphoreSuffix, prefix[i:]) {
		return ""
	}
	return prefix[:i] + command.SemaphoreSuffix
}

package fsm

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// Lock-delays and the results of writes with idempotency keys are expiring records: they are stored
// until a deadline in cluster time. Each kind has its own key space, in which every item has two
// records:
//
//	"k/" + name              the deadline (8 bytes), followed by the value
//	"t/" + deadline + name   empty
//
// The "t/" records form a queue that is ordered by deadline, so expired items are found without
// scanning the others. An item is valid until its deadline, regardless of when it is actually
// deleted.

func queueName(space string, until uint64, name string) string {
	return string(binary.BigEndian.AppendUint64([]byte(space+"t/"), until)) + name
}

// now returns the cluster time of the current entry.
func now(b *store.Batch) uint64 {
	stamp, _ := b.Stamp()
	return uint64(stamp)
}

// putExpiring stores a value for the duration d. It replaces any item with the same name.
func putExpiring(b *store.Batch, space, name string, d time.Duration, value []byte) error {
	if err := deleteExpiring(b, space, name); err != nil {
		return err
	}
	until := now(b) + uint64(d)
	b.Put(command.Record{
		Key: store.KeptName(space, name), Value: append(binary.BigEndian.AppendUint64(nil, until), value...), CreateRevision: b.NextRevision(),
	})
	b.Put(command.Record{Key: queueName(space, until, name), CreateRevision: b.NextRevision()})
	if space == store.SpaceDelays && len(value) > 0 {
		b.Put(command.Record{Key: awaitedName(string(value), name), CreateRevision: b.NextRevision()})
	}
	return nil
}

// getExpiring returns the value of an item that has not expired. The value is valid until the batch
// ends.
func getExpiring(b *store.Batch, space, name string) (value []byte, ok bool, err error) {
	rec, ok, err := b.Get(store.KeptName(space, name))
	if err != nil || !ok || binary.BigEndian.Uint64(rec.Value) <= now(b) {
		return nil, false, err
	}
	return rec.Value[8:], true, nil
}

// timeLeft returns the time until an item expires, or 0 if it has expired or does not exist.
func timeLeft(b *store.Batch, space, name string) (time.Duration, error) {
	rec, ok, err := b.Get(store.KeptName(space, name))
	if err != nil || !ok {
		return 0, err
	}
	return time.Duration(max(binary.BigEndian.Uint64(rec.Value), now(b)) - now(b)), nil
}

// deleteExpiring deletes the item with the given name, whether or not it has expired.
func deleteExpiring(b *store.Batch, space, name string) error {
	rec, ok, err := b.Get(store.KeptName(space, name))
	if err != nil || !ok {
		return err
	}
	until := binary.BigEndian.Uint64(rec.Value)
	if value := rec.Value[8:]; space == store.SpaceDelays && len(value) > 0 {
		b.Delete(awaitedName(string(value), name))
	}
	b.Delete(rec.Key)
	b.Delete(queueName(space, until, name))
	return nil
}

// deleteExpired deletes up to the given number of expired items, oldest first.
func deleteExpired(b *store.Batch, space string, most int) error {
	queue := space + "t/"
	var expired []string
	// Collect the keys first, because the batch must not change during its own scan.
	err := b.ScanQueue(queue, func(key string) bool {
		until := binary.BigEndian.Uint64([]byte(key[len(queue):][:8]))
		if until > now(b) || len(expired) == most {
			return false
		}
		expired = append(expired, key)
		return true
	})
	for _, key := range expired {
		name := key[len(queue)+8:]
		if space == store.SpaceOnce { // Nothing else refers to a result, so it need not be read.
			b.Delete(store.KeptName(space, name))
			b.Delete(key)
		} else if err == nil {
			err = deleteExpiring(b, space, name)
		}
	}
	return err
}

// purge applies a command.Purge.
func purge(b *store.Batch) error {
	const most = 256
	return cmp.Or(deleteExpired(b, store.SpaceOnce, most), deleteExpired(b, store.SpaceDelays, most))
}

package journal

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// An idle cluster adds no files, so its journal looks like that of a lost one. A roll call tells them apart without
// comparing clocks: the caller writes a random name into rollCallName, and a running writer puts its address into a file of that name.
// Both look like temporary files, so writers of all releases delete any that are left behind.
const (
	rollCallName    = tempPrefix + "ISTHEWRITERSTILLRUNNINGNOW"
	rollCallPoll    = 500 * time.Millisecond
	rollCallPeriod  = 3 * time.Second
	rollCallTimeout = 7 * time.Second
)

const unknownAddress = "an unknown address"

// RollCall returns the address of a writer that uses s and follows a working cluster, or "" after rollCallTimeout of
// silence. An error means that it could not ask. A writer that cannot answer is still noticed if it adds changes.
func RollCall(ctx context.Context, s Store) (writer string, err error) {
	call := rollCall{store: s}
	call.ask(ctx)
	defer call.close(ctx)
	// Changes count only after this period, because a writer that has lost its lease or its cluster still stores its last ones.
	if writer = call.await(ctx, rollCallPeriod); writer != "" {
		return writer, nil
	}
	before, err := List(ctx, s)
	if err != nil || before.newest() == nil {
		return "", err
	}
	if writer = call.await(ctx, rollCallTimeout-rollCallPeriod); writer != "" {
		return writer, nil
	}
	after, err := List(ctx, s)
	if err == nil && after.newest() != nil && after.newest().end().after(before.newest().end()) {
		return unknownAddress, nil
	}
	return "", cmp.Or(call.err, err, ctx.Err())
}

type rollCall struct {
	store  Store
	answer string // the name of the awaited file
	err    error
}

func (c *rollCall) ask(ctx context.Context) {
	c.answer = tempPrefix + rand.Text()
	c.err = cmp.Or(c.err, putBytes(ctx, c.store, rollCallName, []byte(c.answer)))
}

// await returns the address in the answer, or "". Concurrent callers share the latest question.
func (c *rollCall) await(ctx context.Context, timeout time.Duration) string {
	for began := time.Now(); time.Since(began) < timeout && retry.Sleep(ctx, rollCallPoll); {
		address, err := readShort(ctx, c.store, c.answer)
		if err == nil {
			retry.Sleep(ctx, 3*rollCallPoll) // the other callers must see it too
			return cmp.Or(phrase.Printable(address), unknownAddress)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			c.err = err
		}
		switch name, err := readShort(ctx, c.store, rollCallName); {
		case errors.Is(err, fs.ErrNotExist):
			c.ask(ctx)
		case err != nil: // the writer may be unable to read it too
			c.err = err
		case c.err == nil && leftover.MatchString(name):
			c.answer = name
		}
	}
	return ""
}

func (c *rollCall) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	_, _ = c.store.Delete(ctx, rollCallName), c.store.Delete(ctx, c.answer)
}

// answerRollCalls runs until ctx is done.
func (w *Writer) answerRollCalls(ctx context.Context) {
	for answered := ""; step(ctx, idle) == nil && retry.Sleep(ctx, rollCallPeriod); {
		name, _ := readShort(ctx, w.cfg.Store, rollCallName)
		if name != answered && leftover.MatchString(name) && w.isCurrent(ctx) && putBytes(ctx, w.cfg.Store, name, []byte(w.cfg.Address)) == nil {
			answered = name
		}
	}
}

// isCurrent reports whether the writer follows its cluster, and a leader confirms that now.
func (w *Writer) isCurrent(ctx context.Context) bool {
	w.mu.Lock()
	follows := w.problems[partSource].text == ""
	w.mu.Unlock()
	if w.cfg.HoldsLease != nil {
		return follows && w.cfg.HoldsLease(ctx)
	}
	select {
	case <-w.acked.Wait():
		return follows
	case <-time.After(rollCallPeriod):
	case <-ctx.Done():
	}
	return false
}

// readShort returns the beginning of a file, which is enough for a name or an address.
func readShort(ctx context.Context, s Store, name string) (string, error) {
	if dir, ok := s.(Dir); ok {
		_ = step(ctx, reading)
		// An NFS client remembers that a file is missing until its directory is opened.
		if f, err := os.Open(string(dir)); err == nil {
			_ = f.Close()
		}
	}
	body, err := s.Get(ctx, name)
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, 300))
	return string(text), err
}

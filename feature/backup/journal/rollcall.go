package journal

import (
	"context"
	"crypto/rand"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// An idle cluster adds no files, so its journal looks like that of a lost one. A roll call tells them apart without
// comparing clocks: the caller writes a random name into rollCallName, and a running writer creates a file of that name.
// Both look like temporary files, so writers of all releases delete any that are left behind.
const (
	rollCallName    = tempPrefix + "ISTHEWRITERSTILLRUNNINGNOW"
	rollCallPeriod  = 3 * time.Second
	rollCallTimeout = 7 * time.Second
)

// IsBeingWritten reports whether a writer that follows a working cluster uses s. It takes rollCallTimeout to find none.
// If the caller cannot write to s, or the writer runs an earlier release, it notices only new changes.
func IsBeingWritten(ctx context.Context, s Store) bool {
	before, err := List(ctx, s)
	if err != nil || before.newest() == nil {
		return false
	}
	answer := tempPrefix + rand.Text()
	if putBytes(ctx, s, rollCallName, []byte(answer)) == nil {
		defer func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
			defer cancel()
			_, _ = s.Delete(ctx, rollCallName), s.Delete(ctx, answer)
		}()
	}
	for began := time.Now(); time.Since(began) < rollCallTimeout && retry.Sleep(ctx, rollCallPeriod/6); {
		if _, err := readShort(ctx, s, answer); err == nil {
			return true
		}
	}
	after, err := List(ctx, s)
	return err == nil && after.newest() != nil && after.newest().end().after(before.newest().end())
}

// answerRollCalls runs until ctx is done. A writer that has lost its cluster stays silent.
func (w *Writer) answerRollCalls(ctx context.Context) {
	for answered := ""; step(ctx, idle) == nil && retry.Sleep(ctx, rollCallPeriod); {
		w.mu.Lock()
		follows := w.problems[partSource].text == ""
		w.mu.Unlock()
		name, _ := readShort(ctx, w.cfg.Store, rollCallName)
		if follows && name != answered && leftover.MatchString(name) && putBytes(ctx, w.cfg.Store, name, nil) == nil {
			answered = name
		}
	}
}

// readShort returns the beginning of a file, which is enough for a name.
func readShort(ctx context.Context, s Store, name string) (string, error) {
	body, err := s.Get(ctx, name)
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, 64))
	return string(text), err
}

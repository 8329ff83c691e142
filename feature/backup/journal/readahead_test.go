package journal_test

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// latency is the time that the store of these tests takes to open a segment.
const latency = 50 * time.Millisecond

// unmerged runs write while a writer follows on a store that rejects deletes, and returns a reader of the result.
func (s *fixture) unmerged(write func()) *journal.Reader {
	s.files.Before(func(_ context.Context, call, _ string) error {
		return map[string]error{"delete": fs.ErrPermission}[call]
	})
	_, stop := s.follow(journal.Config{})
	write()
	stop()
	return s.open(s.files)
}

// requests counts the reads of segments, and has the most files and bytes that were requested at once.
type requests struct{ total, files, bytes int }

// delaySegments makes each read of a segment take latency.
func (s *fixture) delaySegments() *requests {
	var (
		mu           sync.Mutex
		seen         requests
		files, bytes int
	)
	contents := s.files.Files()
	s.files.Before(func(_ context.Context, call, name string) error {
		if call != "get" || !strings.HasSuffix(name, ".segment") {
			return nil
		}
		mu.Lock()
		files, bytes = files+1, bytes+len(contents[name])
		seen = requests{seen.total + 1, max(seen.files, files), max(seen.bytes, bytes)}
		mu.Unlock()
		time.Sleep(latency)
		mu.Lock()
		defer mu.Unlock()
		files, bytes = files-1, bytes-len(contents[name])
		return nil
	})
	return &seen
}

func TestReader_OverlapsReadsOfSmallSegments(t *testing.T) {
	runFixture(t, func(t *testing.T, s *fixture) {
		r := s.unmerged(func() { s.write(400, 2*time.Second) })
		segments := r.Spans[0].Segments
		if len(segments) < 200 {
			t.Fatalf("the journal has only %d segments", len(segments))
		}
		needed := segments[:len(segments)-50]
		p := must(r.AtRevision(t.Context(), needed[len(needed)-1].To.Revision))

		seen, began := s.delaySegments(), time.Now()
		must(r.Members(t.Context(), p))
		if took, serial := time.Since(began), time.Duration(len(needed))*latency; took > serial/15 {
			t.Errorf("reading took %v, and one segment after another takes %v", took, serial)
		}
		if seen.total != len(needed) || seen.files > 32 {
			t.Errorf("%d requests for %d segments, up to %d at once", seen.total, len(needed), seen.files)
		}
		must(0, s.restoreDir(r, p))
	})
}

func TestReader_LimitsTheBytesThatItReadsAhead(t *testing.T) {
	long.Skip(t)
	runFixture(t, func(t *testing.T, s *fixture) {
		const valueSize = 400 << 10
		value, random := make([]byte, valueSize), rand.NewChaCha8([32]byte{})
		r := s.unmerged(func() {
			for _, values := range []int{1, 7, 7, 7, 7, 22, 22, 1, 1} { // per segment
				for range values {
					must(random.Read(value))
					s.Put("large", string(value))
				}
				time.Sleep(2 * time.Second)
			}
		})
		largest := 0
		for _, f := range r.Spans[0].Segments {
			largest = max(largest, int(f.Size))
		}
		seen := s.delaySegments()
		must(0, s.restore(r, s.Revision()))
		if largest <= 8<<20 || seen.bytes > largest {
			t.Errorf("%d bytes were requested at once, and the largest segment has %d", seen.bytes, largest)
		}
	})
}

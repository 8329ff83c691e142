package store

import (
	"context"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
)

// Export collects records in pages and calls its callback between views, so that no view stays open
// while the consumer is slow. These constants limit a page.
const (
	exportRecords = 4096
	exportBytes   = 1 << 20
)

// Export calls fn for each record whose key starts with prefix, in ascending byte order, as of
// revision rev. If rev is 0, it uses the revision that is newest when the call starts. fn may be
// slow, because no view is open while it runs. An error from fn stops the export and is returned
// unchanged. Other errors come from View.ScanAt or the context.
func (s *State) Export(ctx context.Context, prefix string, rev uint64, fn func(command.Record) error) error {
	if rev == 0 {
		rev = s.Revision()
	}
	page := make([]command.Record, 0, 64)
	for after, more := "", true; more; {
		var err error
		if page, more, err = s.exportPage(page[:0], prefix, after, rev); err != nil {
			return fmt.Errorf("export %q at revision %d: %w", prefix, rev, err)
		}
		for _, rec := range page {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := fn(rec); err != nil {
				return err
			}
			after = rec.Key
		}
	}
	return ctx.Err()
}

func (s *State) exportPage(page []command.Record, prefix, after string, rev uint64) (_ []command.Record, more bool, err error) {
	v, err := s.view()
	if err != nil {
		return page, false, err
	}
	defer v.Close()
	size := 0
	err = v.ScanAt(prefix, after, rev, func(rec command.Record) bool {
		page = append(page, rec)
		size += len(rec.Key) + len(rec.Value)
		more = len(page) >= exportRecords || size >= exportBytes
		return !more
	})
	return page, more, err
}

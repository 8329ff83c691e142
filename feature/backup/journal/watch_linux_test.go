package journal

import (
	"cmp"
	"errors"
	"os"
	"testing"
	"time"
)

func TestDirWatch_ListsOnlyAfterASignOfLoss(t *testing.T) {
	ctx, dir := t.Context(), Dir(t.TempDir())
	d := watchDir(dir, &Catalog{Spans: []Span{{}}}, func(string) {})
	defer d.close()
	// The directory holds no journal, so every listing results in errReload.
	step := func(name string, err error, wrote bool, want error) {
		t.Helper()
		if err = cmp.Or(err, d.check(ctx, 1, wrote)); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
	step("the first check", nil, false, errReload)
	step("a write", putBytes(ctx, dir, "a", nil), true, nil)
	step("no change", nil, false, nil)
	step("a delete during a write", cmp.Or(dir.Delete(ctx, "a"), putBytes(ctx, dir, "b", nil)), true, errReload)
	step("a change from another host", os.Chtimes(string(dir), time.Time{}, time.Unix(1, 0)), false, errReload)
}

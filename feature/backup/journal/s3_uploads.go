package journal

import (
	"context"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// abandonedAfter is the age at which another process's unfinished upload is taken to be abandoned.
const abandonedAfter = time.Hour

// uploadAborter is a Store that keeps the parts of interrupted uploads until they are aborted.
type uploadAborter interface {
	abortUploads(ctx context.Context, before time.Time) error
}

// abortUploads aborts the multipart uploads of journal files that began before the given time,
// except those that this process is still sending. Their parts are in no listing, but are stored
// and billed.
func (b *bucket) abortUploads(ctx context.Context, before time.Time) error {
	ctx, wait := withTether(ctx)
	defer wait()
	core := minio.Core{Client: b.client.Load().Client}
	for keyMarker, idMarker := "", ""; ; {
		_ = step(ctx, listing)
		page, err := core.ListMultipartUploads(ctx, b.name, b.prefix, keyMarker, idMarker, "", 1000)
		if err != nil {
			return b.wrapError("list the unfinished uploads in", err)
		}
		for _, u := range page.Uploads {
			name := strings.TrimPrefix(u.Key, b.prefix)
			_, ours := parseName(Object{Name: name})
			if _, sending := b.sending.Load(name); !ours || sending || !u.Initiated.Before(before) {
				continue
			}
			if err := core.AbortMultipartUpload(ctx, b.name, u.Key, u.UploadID); err != nil {
				return b.wrapError("abort an unfinished upload in", err)
			}
		}
		if !page.IsTruncated {
			return nil
		}
		keyMarker, idMarker = page.NextKeyMarker, page.NextUploadIDMarker
	}
}

// abortUploads aborts the unfinished uploads that killed writers have left in an object store. This
// needs extra permissions, so a failure is only logged, once, and the journal stays healthy.
func (w *Writer) abortUploads(ctx context.Context) {
	store, ok := w.cfg.Store.(uploadAborter)
	if !ok {
		return
	}
	err := store.abortUploads(ctx, w.cfg.Now().Add(-abandonedAfter))
	if failed := err != nil && ctx.Err() == nil; w.abortFailed.Swap(failed) != failed && failed {
		w.cfg.Log.Warn("interrupted uploads cannot be removed; allow s3:ListBucketMultipartUploads and s3:AbortMultipartUpload, or add a lifecycle rule",
			"error", err)
	}
}

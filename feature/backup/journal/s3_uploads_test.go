package journal

import (
	"crypto/sha256"
	"maps"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"

	"github.com/holdfast-db/holdfast/command"
)

func TestBucket_AbortsOnlyAbandonedUploadsOfJournalFiles(t *testing.T) {
	objects := s3mem.New()
	if err := objects.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(gofakes3.New(objects).Server())
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	store, err := Locate("s3://backups/j?region=here&endpoint=" + server.URL)
	if err != nil {
		t.Fatal(err)
	}
	b := store.(*bucket)
	core := minio.Core{Client: b.client.Load().Client}
	base := func(revision uint64) string {
		f := File{Kind: kindBase, To: command.PointInTime{Cluster: "cafe0001", Revision: revision, Lineage: "0123456789abcdef0123456789abcdef", Time: time.Unix(0, 0)}}
		f.name(sha256.New())
		return f.Name
	}
	abandoned, sending := base(1), base(2)
	b.sending.Store(sending, true)
	want := map[string]bool{"j/" + abandoned: true, "j/" + sending: true, "j/video.mp4": true, "j/other/" + abandoned: true}
	for key := range want {
		if _, err := core.NewMultipartUpload(t.Context(), b.name, key, minio.PutObjectOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	leaves := func(before time.Time) {
		t.Helper()
		if err := b.abortUploads(t.Context(), before); err != nil {
			t.Fatal(err)
		}
		open := map[string]bool{}
		for u := range b.client.Load().ListIncompleteUploads(t.Context(), b.name, "", true) {
			open[u.Key] = true
		}
		if !maps.Equal(open, want) {
			t.Errorf("open uploads: %v, want %v", open, want)
		}
	}
	leaves(time.Now().Add(-time.Hour))
	delete(want, "j/"+abandoned)
	leaves(time.Now().Add(time.Hour))
}

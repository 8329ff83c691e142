package backup

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestBacksUpToOwnDisk_ConcernsOnlyASingleMemberOnANetwork(t *testing.T) {
	data, local := t.TempDir(), t.TempDir()
	n1 := command.Member{RaftAddr: "10.0.0.1:8300"}
	for name, c := range map[string]struct {
		members  []command.Member
		location string
		want     bool
	}{
		"same file system":  {[]command.Member{n1}, local, true},
		"file URL":          {[]command.Member{n1}, "file://" + local, true},
		"other file system": {[]command.Member{n1}, "/dev", false},
		"S3":                {[]command.Member{n1}, "s3://bucket", false},
		"no backup":         {[]command.Member{n1}, "", false},
		"two members":       {[]command.Member{n1, {RaftAddr: "10.0.0.2:8300"}}, local, false},
		"loopback":          {[]command.Member{{RaftAddr: "127.0.0.1:8300"}}, local, false},
	} {
		if got := backsUpToOwnDisk(c.members, c.location, data); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

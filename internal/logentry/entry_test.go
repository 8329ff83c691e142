package logentry

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestDecodeEntry_AcceptsOnlyTheReleasedVersions(t *testing.T) {
	entry := command.Append(NewEntry(0), &command.Put{Key: "a"})
	for version, want := range map[byte]bool{1: false, 2: true, 3: true, 4: false} {
		entry[0] = version
		if _, err := DecodeEntry(entry); (err == nil) != want {
			t.Errorf("version %d: %v", version, err)
		}
	}
}

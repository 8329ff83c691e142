package transport

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestForeignNodes_AreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tr Transport
		note := func(name string) {
			tr.foreign.note(hello("n1"), command.Hello{ClusterID: "old", Name: name}, purposeCall)
		}
		for i := range maxForeignNodes + 1 {
			note(strconv.Itoa(i))
		}
		if got := len(tr.ForeignNodes()); got != maxForeignNodes {
			t.Errorf("got %d nodes", got)
		}
		time.Sleep(foreignMemory + time.Second)
		note("late")
		note(strings.Repeat("x", maxForeignBytes))
		if got := tr.ForeignNodes(); len(got) != 1 || got[0].Name != "late" {
			t.Errorf("got %d nodes, want only the late one", len(got))
		}
	})
}

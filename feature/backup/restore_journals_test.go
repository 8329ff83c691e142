package backup_test

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRestoreDir_NamesALaterRequirement(t *testing.T) {
	clitest.StartInDirWithACLs(t, "t/a")
	backup := t.TempDir()
	clitest.SucceedLines(t, "backup set --to "+backup, "kv put t/a good")
	var good struct{ ModifyIndex uint64 }
	if err := json.Unmarshal([]byte(clitest.SucceedLines(t, "kv get t/a --json")), &good); err != nil {
		t.Fatal(err)
	}
	clitest.SucceedLines(t, "backup require t/", "kv put t/a bad")
	restore := fmt.Sprintf("restore --from %s --rev %d --data-dir new --node n1 --site home", backup, good.ModifyIndex)
	clitest.WantLine(t, restore, 1, `backup require "t/"`)
	clitest.WantLine(t, restore+" --allow weaken-backup", 0, `backup require "t/"`)
}

func TestJournal_IsNotStoppedByMistake(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t, "t/a")
	clitest.SucceedLines(t, "snapshot save before")
	token := clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix=t/")
	clitest.SucceedLines(t, "snapshot save weak", "acl token update --policy=global-management "+token.AccessorID, "snapshot save strong")
	writer, err := client.New(client.Config{Addresses: []string{os.Getenv("HOLDFAST_HTTP_ADDR")}, Token: token.SecretID})
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	if _, err := writer.AckJournal(t.Context(), "j", command.JournalAck{Location: "/journal"}); err != nil {
		t.Fatal(err)
	}
	clitest.WantLine(t, "snapshot restore before --yes", 1, "--allow weaken-backup")
	clitest.WantLine(t, "snapshot restore weak --yes", 1, "--allow weaken-backup")
	clitest.SucceedLines(t, "snapshot restore strong --yes", "snapshot restore before --yes --allow weaken-backup")
}

func TestRestorePrefix_GuardsARequirementThatTheTargetLacks(t *testing.T) {
	clitest.StartInDirWithKeys(t, "other/a")
	backup := t.TempDir()
	clitest.SucceedLines(t, "backup set --wait 1m --to "+backup, "backup require tf/", "kv put tf/a 1", "restore --prefix tf/ -o file --from "+backup)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "k")
	for _, source := range []string{backup, "file"} {
		clitest.WantLine(t, "restore --prefix tf/ --yes --from "+source, 1, "--allow weaken-backup")
	}
	clitest.SucceedLines(t, "restore --prefix other/ --yes --from "+backup, "restore --prefix tf/ --yes --allow weaken-backup --from file")
}

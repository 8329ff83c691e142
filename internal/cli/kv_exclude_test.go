package cli

import "testing"

func TestKVSync_HonoursEarlierExclusionsAtAnyLevel(t *testing.T) {
	needExtendedAttributes(t)
	startStrictWithKeys(t, "p/sub/a q/sub/a r/sub/a")
	succeedLines(t, "kv pull p/ p --exclude *.secret", "kv pull q/ q", "kv pull r/ r")
	for _, dir := range []string{"p", "q", "r"} {
		editFile(t, dir+"/sub/k.secret", "x")
	}
	succeedLines(t, "kv sync q q/ --exclude *.secret", "kv sync r/sub r/sub/ --exclude *.secret")
	for _, dir := range []string{"p", "q/sub", "r"} {
		wantLine(t, "kv sync "+dir+" "+dir+"/", 1, "excluded")
	}
}

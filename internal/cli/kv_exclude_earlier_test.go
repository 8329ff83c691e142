package cli

import "testing"

func TestKVSync_RemembersItsExcludes(t *testing.T) {
	startStrictWithACLs(t)
	editFile(t, "public", "1")
	editFile(t, "private", "2")
	succeedLines(t, "kv sync . app/ --exclude private", "kv sync . app/ --exclude priv*")
	wantLine(t, "kv sync . app/", 1, "--exclude 'priv*'")
	succeedLines(t, "kv sync . app/ --force")
	editFile(t, "private", "3")
	succeedLines(t, "kv sync . app/")
}

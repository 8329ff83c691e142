package cli

import "testing"

func TestKVSync_GuardsTheTargetOfAnotherDirectory(t *testing.T) {
	needExtendedAttributes(t)
	startStrictWithKeys(t, "test/k")
	t.Chdir(dirWith(t, map[string]string{"staging/k": "staging", "production/k": "production"}))
	wantNoWarning(t, "kv sync staging staging/", "kv sync production production/", "kv sync staging new/")
	wantLine(t, "kv sync staging production/", 1, "these keys come from production")
	wantLine(t, "kv sync staging test/", 0, "has so far been stored")
}

func TestKVPull_GuardsAForgottenExclude(t *testing.T) {
	startStrictWithKeys(t, "p/a p/secret/k")
	succeedLines(t, "kv pull --exclude secret p/ d")
	wantLine(t, "kv pull p/ d", 1, "--exclude")
	wantNoWarning(t, "kv pull --force p/ d", "kv pull p/ d")
}

func TestKVLoad_RemembersWhereAnEditedFileWasStored(t *testing.T) {
	open := newSingleNode(t)
	startNodeWithKeys(t, open)
	startStrictWithACLs(t)
	t.Chdir(dirWith(t, map[string]string{"staging/f.yaml": "k: s\n", "production/f.yaml": "k: p\n"}))
	wantNoWarning(t, "kv load staging/f.yaml staging/", "kv load production/f.yaml production/")
	saveByRename(t, "staging/f.yaml", "k: edited\n")
	wantLine(t, "kv load staging/f.yaml production/", 1, "these keys come from")
	wantLine(t, "kv load staging/f.yaml staging/ --http-addr "+open.cfg.HTTP, 1, "--allow-wider")
}

func TestKVSync_RemembersAnExcludeThroughARunWithoutPrune(t *testing.T) {
	needExtendedAttributes(t)
	startStrictWithKeys(t, "app/a app/run/k")
	t.Chdir(dirWith(t, map[string]string{"d/a": "1"}))
	succeedLines(t, "kv sync --prune --yes --exclude run d app/", "kv sync d app/")
	wantLine(t, "kv sync --prune --yes d app/", 1, "excluded")
}

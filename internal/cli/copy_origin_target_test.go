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

package journal

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
)

func TestAWSProfile_RunsCredentialProcess(t *testing.T) {
	dir := t.TempDir()
	program, config := filepath.Join(dir, "get key"), filepath.Join(dir, "config")
	t.Setenv("AWS_CONFIG_FILE", config)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "absent"))
	process := "credential_process = \"" + program + "\""
	if err := cmp.Or(
		os.WriteFile(program, []byte("#!/bin/sh\n"+`echo "{\"AccessKeyId\": \"id$1\", \"SecretAccessKey\": \"s\"}"`), 0o700),
		os.WriteFile(config, []byte("[profile bare]\n"+process+"\n[profile quoted]\n"+process+" 'a b'\n"+
			"[profile static]\n"+process+"\naws_access_key_id = own\naws_secret_access_key = s\n"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"bare": "id", "quoted": "ida b", "static": "own"} {
		if v, err := newAWSProfile(name).Retrieve(); err != nil || v.AccessKeyID != want {
			t.Errorf("%s: got %q, %v, want %q", name, v.AccessKeyID, err, want)
		}
	}
}

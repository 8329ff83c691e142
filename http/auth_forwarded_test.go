package http

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

func TestAuthorize_TakesOnlyASecretAsProofFromARemoteNode(t *testing.T) {
	s := newGuarded(t)
	secret, accessor := s.token(`key_prefix "team/" { policy = "write" }`)
	var admin struct{ AccessorID string }
	s.json(&admin, s.root, "GET", "/v1/acl/token/self", "")
	by := func(accessor string) *command.Author {
		return &command.Author{Accessor: command.ParseUUID(accessor), Token: "made up"}
	}
	own, other, setting := &command.Put{Key: "team/a"}, &command.Put{Key: "prod/db"}, &command.SettingPut{Name: "autopilot"}
	shown := &provenance.Proof{Secret: secret}
	type forwarded = provenance.Forwarded
	for name, test := range map[string]struct {
		f         forwarded
		rejection string
	}{
		"the secret":                     {forwarded{Command: own, Proof: shown}, ""},
		"the secret, for another key":    {forwarded{Command: other, Proof: shown}, `'key:write' on "prod/db"`},
		"a weak secret, a strong author": {forwarded{Command: other, Proof: shown, Author: by(admin.AccessorID)}, `'key:write' on "prod/db"`},
		"an unknown secret":              {forwarded{Command: own, Proof: &provenance.Proof{Secret: "guess"}}, "ACL not found"},
		"only the accessor":              {forwarded{Command: own, Author: by(accessor)}, "did not forward the secret"},
		"the accessor, from a voter":     {forwarded{Command: own, Author: by(accessor), Voter: true}, ""},
		"no token":                       {forwarded{Command: own}, "anonymous"},
		"no token, from a voter":         {forwarded{Command: own, Voter: true}, "anonymous"},
		"a setting without a token":      {forwarded{Command: setting}, "anonymous"},
		"a voter's own setting":          {forwarded{Command: setting, Voter: true}, ""},
		"a setting of a voter's client":  {forwarded{Command: setting, Voter: true, Proof: &provenance.Proof{}}, "anonymous"},
		"a restore said to be checked":   {forwarded{Command: &command.Stage{ID: "x"}, Proof: &provenance.Proof{Restore: true, Checked: true}}, "acl:write"},
		"a second first token":           {forwarded{Command: &command.SettingsChange{Changes: []command.SettingChange{{Name: "acl/bootstrap"}}}}, "acl:write"},
		"an operator's route":            {forwarded{Command: own, Proof: &provenance.Proof{Secret: secret, Operator: true}}, "operator:write"},
		"removing a member":              {forwarded{Action: provenance.ActionOperate, Proof: shown}, "operator:write"},
		"a journal's report":             {forwarded{Action: provenance.ActionJournal}, "acl:write"},
	} {
		author, err := s.Authorize(t.Context(), &test.f)
		if (test.rejection == "" && err != nil) || (test.rejection != "" && (!errors.Is(err, command.ErrForbidden) || !strings.Contains(err.Error(), test.rejection))) {
			t.Errorf("%s: %v, want %q", name, err, test.rejection)
		}
		if err == nil && test.f.Command == own && (author.Accessor.String() != accessor || author.Token == "made up") {
			t.Errorf("%s: the author is %+v", name, author)
		}
	}
	var done bool
	s.json(&done, s.root, "DELETE", "/v1/acl/token/"+accessor, "")
	if _, err := s.Authorize(t.Context(), &forwarded{Command: own, Proof: shown}); !errors.Is(err, command.ErrForbidden) {
		t.Errorf("once the token is deleted: %v", err)
	}
}

func TestAuthorize_EscapesControlCharactersInTheAuditLog(t *testing.T) {
	s := newGuarded(t)
	var audit bytes.Buffer
	s.cfg.Audit = &audit
	const key = "a\u009b\x7f" // encoding/json escapes neither character
	if _, err := s.Authorize(t.Context(), &provenance.Forwarded{Command: &command.Put{Key: key}}); !errors.Is(err, command.ErrForbidden) {
		t.Fatalf("an anonymous write: %v", err)
	}
	var e auditEntry
	if err := json.Unmarshal(audit.Bytes(), &e); err != nil || e.Path != keyPath+key || strings.ContainsAny(audit.String(), key[1:]) {
		t.Errorf("audit log %q: %v", &audit, err)
	}
}

func TestAuthorize_WarnsOnceOfAManagementTokenAtARemoteSite(t *testing.T) {
	var log bytes.Buffer
	n := newFakeNode()
	s := &guarded{t: t, n: n, Server: newTestServer(t, n, func(c *Config) {
		c.ACL, c.Log = &ACL{Default: acl.Deny}, hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
	})}
	var root tokenReply
	s.json(&root, "", "PUT", bootstrapPath, "")
	s.root = root.SecretID
	team, _ := s.token(`key "a" { policy = "write" }`)
	for i, step := range []struct {
		secret, site string
		warnings     int
	}{{team, "east", 0}, {s.root, "home", 0}, {s.root, "east", 1}, {s.root, "east", 1}} {
		_, err := s.Authorize(t.Context(), &provenance.Forwarded{Command: &command.Put{Key: "a"}, Site: step.site, Proof: &provenance.Proof{Secret: step.secret}})
		if err != nil || strings.Count(log.String(), "remote site") != step.warnings || strings.Contains(log.String(), s.root) {
			t.Fatalf("step %d: %v\n%s", i, err, &log)
		}
	}
}

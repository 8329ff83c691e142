package effectstest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// copyHazards are the columns of copyMatrix. Each is also the prefix under which the test sets it up.
var copyHazards = [...]string{"partial", "foreign", "wider", "addttl", "dropttl", "held", "empty"}

// copyCell says how one command treats one hazard.
type copyCell struct {
	// says is a part of the output of a command that leaves the target unchanged. The copy succeeds
	// with the flag that it names, or with the --allow that the command prints.
	says string
	// reason explains why the command has no guard.
	reason string
}

type copyRow [len(copyHazards)]copyCell

// copyMatrix has a row for each way of copying keys in bulk. In a command line, @ stands for the hazard.
func copyMatrix() map[string]copyRow {
	var (
		foreign, wider = copyCell{says: "effect: mismatch"}, copyCell{says: "effect: expose"}
		refused, empty = copyCell{says: "effect: "}, copyCell{says: "--allow-empty"}
		locked, denied = copyCell{says: "lock"}, copyCell{says: "denied"}
		uncovered      = copyCell{says: "holds only"}

		neverDeletes = copyCell{reason: "it deletes no key that the source lacks"}
		oneCluster   = copyCell{reason: "the source and the target are the same cluster"}
		plainFiles   = copyCell{reason: "configuration files have no TTL"}
		named        = copyCell{reason: "the command line names the other cluster"}
		exact        = copyCell{reason: "the user asks for the exact state of the source, which includes its TTLs"}
		ownCluster   = copyCell{reason: "it needs --allow mismatch for any other cluster, even an empty one"}
	)
	return map[string]copyRow{
		"kv import @.json": {neverDeletes, foreign, wider, refused, refused, refused, {reason: "the export of an empty prefix deletes nothing"}},
		"kv cp --recurse --overwrite --yes src/@/ @/":                 {denied, oneCluster, oneCluster, refused, refused, locked, neverDeletes},
		"kv mv --recurse --overwrite --yes src/@/ @/":                 {denied, oneCluster, oneCluster, refused, refused, locked, neverDeletes},
		"kv load --prune --yes @.yaml @/":                             {refused, foreign, wider, plainFiles, refused, locked, {says: "allow"}},
		"kv sync --prune --yes @ @/":                                  {refused, foreign, wider, plainFiles, refused, locked, {says: "allow"}},
		"copy send src/@/ --to TARGET/@/ --mode overwrite --yes":      {denied, named, wider, refused, refused, refused, neverDeletes},
		"copy send src/@/ --to TARGET/@/ --mode repair --yes":         {denied, named, wider, exact, exact, refused, empty},
		"copy send @/ --file @.json --to here --mode overwrite --yes": {neverDeletes, foreign, wider, refused, refused, refused, neverDeletes},
		"copy send @/ --file @.snap --to here --mode repair --yes":    {uncovered, foreign, wider, exact, exact, refused, empty},
		"copy mirror src/@/ --to TARGET/@/ --replace --yes --id m":    {denied, named, wider, exact, exact, {says: "holds"}, empty},
		"copy mirror @/ --from SOURCE/src/@/ --replace --yes --id m":  {denied, named, wider, exact, exact, {says: "holds"}, empty},
		"migrate to TARGET/@/ src/@/ --once --mode repair --yes":      {denied, named, wider, exact, exact, refused, empty},
		"migrate from @.json --from-prefix @/ --mode repair --yes":    {refused, foreign, wider, exact, exact, refused, empty},
		"copy compare @.json here --prefix @/ --repair a-to-b --yes":  {refused, foreign, wider, exact, exact, refused, empty},
		"copy compare here @.snap --prefix @/ --repair b-to-a --yes":  {uncovered, foreign, wider, exact, exact, refused, empty},
		"copy compare here/src/@/ TARGET/@/ --repair a-to-b --yes":    {denied, named, wider, exact, exact, refused, empty},
		"restore --from @.snap --prefix @/ --yes":                     {uncovered, foreign, wider, exact, exact, locked, refused},
		"undo @/ --from @.snap --force --yes":                         {uncovered, foreign, wider, exact, exact, locked, refused},
		"backup journal recover @.jsonl --force --yes":                {neverDeletes, foreign, ownCluster, exact, exact, locked, {says: "is empty"}},
	}
}

// copyFixture has a target cluster without ACLs, a protected cluster, and the source files for each hazard.
type copyFixture struct{ target, protected, admin, team string }

func newCopyFixture(t *testing.T) (f copyFixture) {
	t.Chdir(clitest.DirWith(t, map[string]string{
		"dropttl.yaml": "k: new\n", "held.yaml": "k: new\n", "empty.yaml": "{}\n", "dropttl/k": "new", "held/k": "new", "empty.jsonl": "",
		"held.jsonl":    `{"revision":2,"op":"put","key":"held/k","value":"bmV3"}`,
		"foreign.jsonl": `{"revision":2,"op":"put","key":"foreign/k","value":"bmV3","cluster":"another"}`,
		"team.hcl":      `operator = "write" key_prefix "" {policy="write"} key "partial/k" {policy="deny"} key "src/partial/k" {policy="deny"}`,
	}))
	if err := os.Mkdir("empty", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setxattr("team.hcl", "user.test", []byte("1"), 0); err != nil {
		t.Skip("the file system has no extended attributes:", err)
	}
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "foreign/k")
	clitest.SucceedLines(t, "kv export foreign/ -o foreign.json", "snapshot save foreign.snap", "kv pull foreign/ foreign", "kv render foreign/ -o foreign.yaml")

	l := clitest.NewNode(t)
	l.Config, _ = clitest.ParseAgent(t, "--node=n1", "--site=home", "--home", "--bootstrap-expect=1", "--log-level=error", "--acl",
		"--data-dir", filepath.Join(t.TempDir(), "n1"), "--http", l.Config.HTTP, "--raft", l.Config.Raft)
	l.Start()
	t.Cleanup(func() { _ = l.Stop() })
	l.Request("GET", "/readyz", "")
	f.protected = l.Config.HTTP
	t.Setenv("HOLDFAST_HTTP_ADDR", f.protected)
	secret := func(lines ...string) string {
		_, rest, _ := strings.Cut(clitest.SucceedLines(t, lines...), `"SecretID"`)
		return strings.Split(rest, `"`)[1]
	}
	f.admin = secret("acl bootstrap --json")
	t.Setenv("HOLDFAST_TOKEN", f.admin)
	f.team = secret("acl policy put team team.hcl", "acl token create --policy team --json")
	clitest.Eventually(t, "the mode is recorded", func() bool { return strings.Contains(clitest.Run(t, "", "acl", "mode").Out, "deny") })
	for _, key := range []string{"wider/k", "partial/a", "partial/k"} {
		clitest.SucceedLines(t, "kv put "+key+" 1", "kv put src/"+key+" 1")
	}
	clitest.RedirectLine(t, "kv export wider/", "wider.json")
	clitest.RedirectLine(t, "kv render wider/", "wider.yaml")
	clitest.SucceedLines(t, "kv pull wider/ wider", "snapshot save protected.snap", "restore --from protected.snap --prefix wider/ -o wider.snap")
	clitest.SucceedLines(t, "kv pull partial/ partial --partial --token "+f.team, "kv render partial/ -o partial.yaml --partial --token "+f.team)
	// This copy has no extended attributes.
	if err := os.WriteFile("partial.json", []byte(clitest.SucceedLines(t, "kv export partial/ --partial --token "+f.team)), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOLDFAST_TOKEN", "")

	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "partial/a", "dropttl/k", "held/k")
	f.target = os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.SucceedLines(t, "kv put addttl/k 1 --ttl 1h", "snapshot save held.snap", "snapshot save empty.snap", "restore --from held.snap --prefix partial/a -o partial.snap")
	for _, hazard := range []string{"addttl", "dropttl", "held", "empty"} {
		clitest.SucceedLines(t, "kv export --allow-empty "+hazard+"/ -o "+hazard+".json")
	}
	clitest.AcquireKeyAt(t, f.target, clitest.SucceedLines(t, "session create"), "held/k", "old")
	return f
}

// prepare resets the keys of a hazard, and returns the command line that runs into it.
func (f copyFixture) prepare(t *testing.T, line, hazard string) string {
	reset := map[string][]string{
		"wider":   {"kv delete --recurse --yes wider/"},
		"addttl":  {"kv put src/addttl/k 1 --ttl 1h"},
		"dropttl": {"kv put src/dropttl/k 1", "kv put dropttl/k old --ttl 1h"},
		"held":    {"kv put src/held/k 1"},
	}
	clitest.SucceedLines(t, "kv put "+hazard+"/k old")
	clitest.SucceedLines(t, reset[hazard]...)
	source := f.target
	switch token := map[string]string{"partial": f.team, "wider": f.admin}[hazard]; {
	case token == "":
	case strings.Contains(line, "SOURCE"):
		source, line = f.protected, line+" --from-token "+token
	case strings.Contains(line, "src/"):
		line += " --http-addr " + f.protected + " --token " + token
	case hazard == "partial" && strings.Contains(line, ".json") && strings.Contains(line, "repair"): // The file is from another, protected cluster.
		line += " --allow mismatch,expose"
	case hazard == "partial" && strings.Contains(line, "--prune"):
		line += " --allow expose"
	}
	return strings.NewReplacer("@", hazard, "SOURCE", source, "TARGET", f.target).Replace(line)
}

func TestBulkCopies_GuardOrDeclareEachHazard(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	f := newCopyFixture(t)
	for pattern, row := range copyMatrix() {
		for i, cell := range row {
			if cell.says == "" {
				if cell.reason == "" {
					t.Errorf("%s: %s is neither guarded nor declared", pattern, copyHazards[i])
				}
				continue
			}
			line := f.prepare(t, pattern, copyHazards[i])
			run := func(line string) (r clitest.Result, changed bool) {
				export := "kv export --allow-empty --consistent " + copyHazards[i] + "/"
				before := clitest.SucceedLines(t, export)
				r = clitest.Run(t, "", strings.Fields(line)...)
				if strings.HasPrefix(line, "copy mirror") {
					clitest.Run(t, "", "copy", "jobs", "end", "m", "--yes")
					clitest.Run(t, "", "copy", "jobs", "end", "m", "--yes", "--http-addr", f.protected, "--token", f.admin)
				}
				return r, clitest.SucceedLines(t, export) != before
			}
			r, changed := run(line)
			if changed || r.Status == 0 || !strings.Contains(r.Out+r.Err, cell.says) {
				t.Errorf("%s: want a failure with %q, got changed=%v, %+v", line, cell.says, changed, r)
				continue
			}
			flag := cell.says
			if strings.HasPrefix(flag, "effect: ") {
				flag = strings.Join(regexp.MustCompile(`--allow [a-z,-]+`).FindAllString(r.Err, -1), " ")
			} else if !strings.HasPrefix(flag, "--") {
				continue
			}
			if r, _ := run(line + " " + flag); r.Status != 0 {
				t.Errorf("%s: %s does not confirm it: %+v", line, flag, r)
			}
		}
	}
}

func TestBulkCopies_CheckTheOriginOnlyWhereItMatters(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	f := newCopyFixture(t)
	clitest.SucceedLines(t, "kv put foreign/other 1")
	clitest.WantNoWarning(t, "kv import foreign.json", "kv import foreign.json", "kv import foreign.json --prefix new/", "kv import partial.json --allow expose",
		"copy send foreign/ --file foreign.snap --to here/newer/ --mode repair --yes")
	clitest.WantLine(t, "copy compare foreign.snap here --prefix foreign/ --repair a-to-b --yes --allow mass-delete,overwrite", 1, "mismatch")
	clitest.WantLine(t, "copy send wider/ --file protected.snap --to here", 1, "expose")
	clitest.WantLine(t, "restore --from wider.snap --data-dir rebuilt --node n1 --site home", 1, "holds only")
	clitest.WantLine(t, "copy compare here consul://"+f.target+" --prefix addttl/", 0, "TTLs")

	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.WantLine(t, "snapshot restore wider.snap --yes", 1, "expose")

	t.Setenv("HOLDFAST_HTTP_ADDR", f.protected)
	t.Setenv("HOLDFAST_TOKEN", f.admin)
	clitest.WantLine(t, "migrate to consul://"+f.target+" wider/ --once", 1, "expose")
	clitest.WantNoWarning(t, "kv import wider.json", "kv export partial/ -o full.json", "kv export partial/ --partial -o full.json")
	backup := filepath.Join(t.TempDir(), "backup")
	clitest.SucceedLines(t, "backup set --to "+backup, "kv put wider/k 2 --journaled backup --wait 1m", "kv put wider/k 3 --reason slip --journaled backup --wait 1m")
	for _, line := range []string{"undo wider/ --author reason:slip --force", "restore --prefix wider/"} {
		clitest.WantLine(t, line+" --yes --allow mismatch --from "+backup+" --http-addr "+f.target, 1, "expose")
	}
	partial := "kv export partial/ --partial -o full.json --token " + f.team
	clitest.WantLine(t, partial, 0, "this export is partial")
	clitest.WantLine(t, "copy send wider/ --to "+f.target, 1, "expose")
}

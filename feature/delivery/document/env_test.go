package document

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestParseEnv_RefusesWhatDependsOnTheDialect(t *testing.T) {
	const refused = "refused"
	for _, c := range []struct{ value, literal, expanded string }{
		{"${A}:$A/x", "${A}:$A/x", "a:a/x"},
		{`"$A \$A"`, "$A $A", "a $A"},
		{"${E:-d}${E-e}${N-f}${A:-g}", "${E:-d}${E-e}${N-f}${A:-g}", "dfa"},
		{"${N:-${A}}", "${N:-${A}}", refused},
		{"${A:?unset}", "${A:?unset}", refused},
		{"$Z", "$Z", refused},
		{"$HOME/bin", "$HOME/bin", refused},
		{"$S3_BUCKET", "$S3_BUCKET", refused},
		{"$DB_PASSWORD", "$DB_PASSWORD", refused},
		{"$(date +%F)", "$(date +%F)", refused},
		{"`date`", "date", refused},
		{`$'a\n'`, `$'a\n'`, refused},
		{"u:$$2y$$10$$abc", "u:$$2y$$10$$abc", "u:$2y$10$abc"},
		{"-a \\\n -b=1 \\\n -c=2", `-a \`, "-a  -b=1  -c=2"},
		{"\"a\\\nb\"", "ab", "ab"},
		{`a\ b\$`, `a\ b\$`, "a b$"},
		{"Order #5", "Order", "Order"},
		{`"C:\dir\new"`, "C:\\dir\new", "C:\\dir\new"},
	} {
		for dialect, want := range map[Format]string{Env: refused, EnvLiteral: c.literal, EnvExpand: c.expanded} {
			records, err := Parse(dialect, []byte("A=a\nE=\nV="+c.value+"\nZ=z\n"), "", nil)
			got := refused
			if err == nil {
				got = string(records[2].Value)
			}
			if got != want || (err != nil && !strings.Contains(err.Error(), "line 3: ")) {
				t.Errorf("%s as %s: got %q, %v, want %q", c.value, dialect, got, err, want)
			}
		}
	}
}

func TestParseEnv_LoadsOrdinaryValues(t *testing.T) {
	for value, want := range map[string]string{
		"pa$word": "", "pa$$w0rd": "", "$": "", "5$": "", "x$Y9z": "", "a${b": "", "k$(7": "", "$2a$10$N9qo8uLO": "", "$argon2id$v=19$m=64$AbC": "",
		`C:\dir\new`: "", `\\host\share`: "", `^\d+$`: "", "#fff": "", "a#b": "", "two words": "", `{"a": 1}`: "", "~/x": "", "a`b": "",
		"'${A} $(id) \\'": `${A} $(id) \`, `"pa$word"`: "pa$word", `"a\nb"`: "a\nb", `"C:\\new"`: `C:\new`, `"\${A}"`: "${A}",
		"1 # 2 or $A \\": "1", "1 #comment": "1", "\"a\nb\"": "a\nb",
	} {
		if want == "" {
			want = value
		}
		if got := parse(t, Env, "A=a\nV="+value+"\n")[1].Value; string(got) != want {
			t.Errorf("%s: got %q, want %q", value, got, want)
		}
	}
}

func TestParseEnv_LimitsExpansion(t *testing.T) {
	long.Skip(t)
	bomb := "A0=" + strings.Repeat("x", 1<<20) + "\n"
	for i := range 40 {
		bomb += fmt.Sprintf("A%d=$A%d$A%[2]d\n", i+1, i)
	}
	if _, err := Parse(EnvExpand, []byte(bomb), "", nil); err == nil || !strings.Contains(err.Error(), "32 MiB") {
		t.Errorf("got %v", err)
	}
}

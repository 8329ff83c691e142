package execcmd

import (
	"bytes"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

const (
	// maxVariable is Linux's limit for NAME=VALUE with its final NUL byte.
	maxVariable = 128 << 10
	// maxEnvironment is the limit of macOS for all arguments and variables. Linux usually allows twice
	// as much.
	maxEnvironment = 1 << 20
	// stringOverhead is the space that an argument or variable takes for its pointer and its NUL byte.
	stringOverhead = 9
)

// protectedVariables are the patterns of the variables that keys may set only with --allow. They
// would let a client that may write keys run code on this host, or redirect the command's traffic.
var protectedVariables = []string{
	"LD_*", "DYLD_*", "GCONV_PATH", "GLIBC_TUNABLES", "OPENSSL_CONF",
	"PATH", "HOME", "SHELL", "IFS", "PS4", "PROMPT_COMMAND", "BASH_*", "BASHOPTS", "SHELLOPTS", "ZDOTDIR",
	"PYTHONPATH", "PYTHONHOME", "PYTHONSTARTUP", "PYTHONWARNINGS", "PERL5*", "PERLLIB", "RUBYOPT", "RUBYLIB", "NODE_OPTIONS", "NODE_PATH",
	"CLASSPATH", "JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "DOTNET_STARTUP_HOOKS",
	"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR", "NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE",
	"HOLDFAST_*", "CONSUL_*",
}

// envFlags determine how keys become an environment.
type envFlags struct {
	prefixes, allowed     []string
	namePrefix            string
	keepCase, allowEmpty  bool
	clean, passToken, all bool
}

func (f *envFlags) add(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringArrayVar(&f.prefixes, "prefix", nil, "`prefix` of the keys, such as app/, or / for all keys; may be repeated, and later ones take precedence")
	fs.StringVar(&f.namePrefix, "env-prefix", "", "`text` to put before the name of each variable, such as APP_")
	fs.BoolVar(&f.keepCase, "keep-case", false, "do not convert the names of variables to upper case")
	fs.StringSliceVar(&f.allowed, "allow", nil, "`names` of protected variables, such as PATH, that keys may set")
	fs.BoolVar(&f.allowEmpty, "allow-empty", false, "run the command even if a prefix has no keys")
	fs.BoolVar(&f.all, "all", false, "confirm that the prefix / is meant to select every key")
	fs.BoolVar(&f.clean, "clean-env", false, "do not pass the environment of this process to the command")
	fs.BoolVar(&f.passToken, "pass-token", false, "pass the ACL token to the command, in HOLDFAST_TOKEN")
}

// validate checks the flags, and replaces the prefix "/" with the empty one.
func (f *envFlags) validate() error {
	if len(f.prefixes) == 0 {
		return problem.New("name the keys to use, as in --prefix app/", "--prefix is missing")
	}
	for i, prefix := range f.prefixes {
		switch {
		case prefix == "/":
			f.prefixes[i] = ""
		case strings.HasPrefix(prefix, "/"):
			return problem.New("remove the leading slash", "--prefix %q must not begin with a slash", prefix)
		case !strings.HasSuffix(prefix, "/"):
			return problem.New("use --prefix "+prefix+"/", "--prefix %q does not end with a slash", prefix)
		}
	}
	if f.namePrefix != document.VariableName(f.namePrefix) {
		return problem.New("use letters, digits and underscores, and do not begin with a digit",
			"--env-prefix %q cannot begin the name of a variable", f.namePrefix)
	}
	return nil
}

// inherit returns the variables of environ that the command gets, by name.
func (f *envFlags) inherit(environ []string, token string) map[string]string {
	variables := map[string]string{}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if !f.clean && (!hooks.IsCredential(entry, token) || f.passToken) {
			variables[name] = value
		}
	}
	if f.passToken && token != "" {
		variables[cliutil.EnvName("token")] = token
	}
	return variables
}

// variableName returns the name of the variable for a key without its prefix.
func (f *envFlags) variableName(relative string) string {
	name := document.VariableName(f.namePrefix + relative)
	if f.keepCase {
		return name
	}
	return f.namePrefix + strings.ToUpper(name[len(f.namePrefix):])
}

// setsVariable reports whether a key under prefix becomes a variable. The web UI's folders do not.
func setsVariable(r command.Record, prefix string) bool {
	return r.Key != prefix && (!strings.HasSuffix(r.Key, "/") || len(r.Value) > 0)
}

// assign returns the record that sets each variable. records has one element for each prefix.
func (f *envFlags) assign(records []iter.Seq[command.Record]) (map[string]command.Record, error) {
	layers := make([]document.Layer, len(f.prefixes))
	for i, prefix := range f.prefixes {
		layers[i] = document.Layer{Prefix: prefix, Records: slices.Collect(records[i])}
	}
	layers, err := document.Merge(layers, f.keepCase)
	if err != nil {
		return nil, err
	}
	all := map[string]command.Record{}
	for _, l := range layers {
		for _, r := range l.Records {
			if !setsVariable(r, l.Prefix) {
				continue
			}
			r.Value = document.Text(r)
			name := f.variableName(r.Key[len(l.Prefix):])
			if other, taken := all[name]; taken {
				return nil, document.VariableCollision(other.Key, r.Key, name)
			}
			all[name] = r
		}
	}
	if len(all) == 0 && !f.allowEmpty {
		return nil, problem.New("check --prefix, or add --allow-empty", "there are no keys under %q", strings.Join(f.prefixes, ", "))
	}
	return all, nil
}

// environment returns the sorted environment for a command line. It rejects an environment that the
// kernel would reject, so that a running command is not stopped for a restart that must fail.
func (f *envFlags) environment(records []iter.Seq[command.Record], inherited map[string]string, line []string) ([]string, error) {
	assigned, err := f.assign(records)
	if err != nil {
		return nil, err
	}
	var env []string
	for _, name := range slices.Sorted(maps.Keys(assigned)) {
		switch r := assigned[name]; {
		case isProtected(name) && !slices.ContainsFunc(f.allowed, func(allowed string) bool { return strings.EqualFold(allowed, name) }):
			return nil, problem.New("rename the key, or add --allow "+name+" if you trust every client that may write it",
				"the key %q would set the protected variable %s", r.Key, name)
		case bytes.IndexByte(r.Value, 0) >= 0:
			return nil, problem.New("encode the value, or move the key out of the prefix",
				"the value of %q contains a NUL byte, which a variable cannot hold", r.Key)
		case len(name)+len("=")+len(r.Value) >= maxVariable:
			return nil, problem.New("move the key out of the prefix",
				"the value of %q is too large: a variable and its name must be smaller than %s", r.Key, units.Bytes(maxVariable))
		default:
			env = append(env, name+"="+string(r.Value))
		}
	}
	for name, value := range inherited {
		if _, overridden := assigned[name]; !overridden {
			env = append(env, name+"="+value)
		}
	}
	var size uint64
	for _, s := range slices.Concat(line, env) {
		size += uint64(len(s)) + stringOverhead
	}
	if limit := environmentLimit(); size > limit {
		return nil, problem.New("use a prefix with fewer or smaller keys",
			"the environment and the arguments take %s, and the limit is %s", units.Bytes(size), units.Bytes(limit))
	}
	slices.Sort(env)
	return env, nil
}

func isProtected(name string) bool {
	return slices.ContainsFunc(protectedVariables, func(pattern string) bool {
		matches, _ := path.Match(pattern, strings.ToUpper(name)) // The patterns are valid.
		return matches
	})
}

// environmentLimit returns the space for a command's arguments and variables. Linux allows a quarter
// of the stack's size, but at least maxVariable.
func environmentLimit() uint64 {
	var stack syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_STACK, &stack) != nil {
		return maxEnvironment
	}
	return min(max(stack.Cur/4, maxVariable), maxEnvironment)
}

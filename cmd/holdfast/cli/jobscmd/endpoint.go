package jobscmd

import (
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

const endpointHelp = `A store address has the form SCHEME://HOST:PORT[,HOST:PORT...][/PREFIX]. The
scheme is http or https for Holdfast, consul or consul+https for Consul, and
etcd or etcd+https for etcd. Without a prefix, keys keep their names; the prefix
"/." means the root. Use here[/PREFIX] for this cluster.`

// thisCluster is the store name that stands for the nodes in --http-addr.
const thisCluster = "here"

// parseEndpoint parses the address of a store, which may end with a key prefix. The argument same
// is the default prefix, which is used if the address has none. A prefix in the address gets a
// trailing slash if the default is empty or ends with a slash.
func parseEndpoint(text, same string, given route.Given) (e command.Endpoint, err error) {
	scheme, rest, _ := strings.Cut(given.Complete(text), "://")
	hosts, path, _ := strings.Cut(rest, "/")
	if strings.Contains(hosts, "@") {
		return e, problem.New("pass the token, or etcd's USER:PASSWORD, with a token flag", "a store address cannot contain a user or password")
	}
	if strings.Contains(rest, "?") {
		return e, problem.New("remove it, or write a question mark in the prefix as %3F", "a store address cannot contain a query string")
	}
	switch system, secure := strings.CutSuffix(scheme, "+https"); command.System(system) {
	case command.SystemConsul, command.SystemEtcd:
		e.System, scheme = command.System(system), "http"
		if secure {
			scheme = "https"
		}
	}
	wrong := problem.New("use a form such as https://a:8501,b:8501/prefix/, consul://host:8500 or etcd://host:2379", "%q is not a valid store address", text)
	for host := range strings.SplitSeq(hosts, ",") {
		if hosts == thisCluster && !strings.Contains(text, "://") {
			break
		}
		if name, port, err := net.SplitHostPort(host); err != nil || name == "" || port == "" {
			return e, wrong
		}
		e.Addresses = append(e.Addresses, scheme+"://"+host)
	}
	if e.Prefix, err = url.PathUnescape(path); err != nil || (scheme != "http" && scheme != "https") {
		return e, wrong
	}
	switch path {
	case "":
		e.Prefix = same
	case ".":
		e.Prefix = ""
	default:
		e.Prefix = renamedPrefix(same, e.Prefix)
	}
	return e, nil
}

// renamedPrefix returns the prefix to use in place of an old prefix. It adds a trailing slash to
// the replacement if the old prefix is empty or ends with a slash. Otherwise the replacement's last
// segment would run into the rest of each key.
func renamedPrefix(old, replacement string) string {
	if isFolder(old) && !isFolder(replacement) {
		return replacement + "/"
	}
	return replacement
}

// namesPrefix reports whether the address of a store includes a prefix.
func namesPrefix(text string) bool {
	if _, rest, ok := strings.Cut(text, "://"); ok {
		text = rest
	}
	_, path, _ := strings.Cut(strings.TrimSpace(text), "/")
	return path != ""
}

func isFolder(prefix string) bool { return prefix == "" || strings.HasSuffix(prefix, "/") }

// sideFlags hold the credentials and TLS settings for other stores. Each flag is given either once
// for all stores or once per store.
type sideFlags struct {
	side                                               string
	token, tokenFile, ca, certificate, key, serverName []string
}

// add adds the flags to cmd. Their names start with side, such as "to" or "from".
func (f *sideFlags) add(cmd *cobra.Command, side string) {
	f.side = side
	store := map[string]string{"a": "side A", "b": "side B", "from": "the source", "to": "the target", "remote": "the other store"}[side]
	fs := cmd.Flags()
	fs.StringArrayVar(&f.ca, side+"-ca-file", nil, "`file` with the CA certificates of "+store)
	fs.StringArrayVar(&f.serverName, side+"-tls-server-name", nil,
		"server `name` to expect in the certificates of "+store+" (default: the host in its address)")
	fs.StringArrayVar(&f.token, side+"-token", nil, "token `secret` for "+store+", or USER:PASSWORD for etcd")
	fs.StringArrayVar(&f.tokenFile, side+"-token-file", nil, "`file` with the token for "+store)
	fs.StringArrayVar(&f.certificate, side+"-client-cert", nil, "`file` with the client certificate for "+store)
	fs.StringArrayVar(&f.key, side+"-client-key", nil, "`file` with the private key of --"+side+"-client-cert")
}

// endpoints parses the addresses of stores, as parseEndpoint does, and adds their credentials.
func (f *sideFlags) endpoints(same string, texts ...string) ([]command.Endpoint, error) {
	if len(texts) == 0 {
		return nil, problem.New("specify the other store, as in --"+f.side+" https://other:8501", "--%s is missing", f.side)
	}
	all := make([]command.Endpoint, len(texts))
	for i, text := range texts {
		var err error
		if all[i], err = parseEndpoint(text, same, route.Given{Addresses: texts, TLS: f.hasTLS(i)}); err == nil {
			err = f.fill(&all[i], i, len(all))
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// hasTLS reports whether there are TLS settings for store i.
func (f *sideFlags) hasTLS(i int) bool {
	return slices.ContainsFunc([][]string{f.ca, f.serverName, f.certificate, f.key}, func(values []string) bool {
		return len(values) > 0 && values[i%len(values)] != ""
	})
}

// fill sets the credentials and TLS settings of e, which is endpoint i of n.
func (f *sideFlags) fill(e *command.Endpoint, i, n int) error {
	if len(f.token) > 0 && len(f.tokenFile) > 0 {
		return problem.New("use only one of them", "--%[1]s-token would override --%[1]s-token-file", f.side)
	}
	for _, flag := range []struct {
		name   string
		values []string
		isFile bool
		into   *string
	}{
		{"token-file", f.tokenFile, true, &e.Credentials.Token}, {"token", f.token, false, &e.Credentials.Token},
		{"client-cert", f.certificate, true, &e.Credentials.Certificate}, {"client-key", f.key, true, &e.Credentials.Key},
		{"ca-file", f.ca, true, &e.CA}, {"tls-server-name", f.serverName, false, &e.ServerName},
	} {
		if len(flag.values) > 1 && len(flag.values) != n {
			return problem.New("specify it once for all stores, or once for each",
				"--%s-%s is given %d times for %d stores", f.side, flag.name, len(flag.values), n)
		}
		if len(flag.values) == 0 {
			continue
		}
		value := flag.values[i%len(flag.values)]
		if flag.isFile && value != "" {
			var err error
			if value, err = textOfFile(value); err != nil {
				return err
			}
		}
		if value = cliutil.TrimWord(value); value == "" && flag.values[i%len(flag.values)] != "" {
			return problem.New("check the file or value", "--%s-%s is blank", f.side, flag.name)
		}
		*flag.into = value
	}
	if strings.ContainsFunc(e.Credentials.Token, unicode.IsControl) {
		return problem.New("specify only the secret", "the token contains line breaks or control characters")
	}
	return nil
}

func textOfFile(path string) (string, error) {
	b, err := os.ReadFile(path)
	if err == nil {
		b, err = cliutil.WholeText(b)
	}
	if err != nil {
		return "", problem.File(path, err)
	}
	return string(b), nil
}

// withoutPrefix strips prefix from keys, because a job names keys relative to its source prefix.
func withoutPrefix(prefix, flag string, keys []string) (names []string, err error) {
	for _, key := range keys {
		name, ok := strings.CutPrefix(key, prefix)
		if !ok {
			return nil, problem.New("use full key names, including the source prefix", "%q in %s is not under %q", key, flag, prefix)
		}
		names = append(names, name)
	}
	return names, nil
}

package main

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// completionTimeout is how long a shell may stand still for a cluster that does not answer.
var completionTimeout = 2 * time.Second

// maxCompletions bounds the keys that are asked for.
const maxCompletions = 1000

// lister asks the cluster for the words that may begin with what was typed.
type lister func(ctx context.Context, c *client.Client, typed string) ([]string, error)

// flagChoices are the words that flags of agent and dev take.
var flagChoices = map[string][]string{
	"role": {"voter", "spare", "learner"}, "tls": {"auto", "files", "off"}, "acl-default": {"deny", "allow"}, "default-read": {"stale", "leader"},
	"log-store": {"wal", "boltdb"}, "log-level": {"trace", "debug", "info", "warn", "error"}, "log-format": {"text", "json"},
}

// addCompletions gives cmd and all below it their completions. What an argument is follows from its name in the usage.
func addCompletions(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		addCompletions(sub)
	}
	if usage := strings.Fields(cmd.Use); len(usage) > 1 {
		lists := map[string]lister{"KEY": listKeys, "PREFIX": listKeys, "SITE": listSites, "NODE": listNodes}
		if list := lists[strings.Trim(usage[1], "[]")]; list != nil {
			cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
				if len(args) > 0 {
					return nil, cobra.ShellCompDirectiveDefault
				}
				return list.complete(cmd, args, typed)
			}
		}
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		var complete cobra.CompletionFunc
		switch {
		case f.Name == "site":
			complete = lister(listSites).complete
		case f.Name == "id" && cmd.Name() == "transfer-leader":
			complete = listMembers(func(s command.Server) bool { return s.Voter && !s.Leader }).complete
		case f.Name == "id" && cmd.Name() == "remove-peer":
			complete = listNodes.complete
		case flagChoices[f.Name] != nil && isSetting(cmd, f):
			complete = cobra.FixedCompletions(flagChoices[f.Name], cobra.ShellCompDirectiveNoFileComp)
		default:
			return
		}
		_ = cmd.RegisterFlagCompletionFunc(f.Name, complete) // fails if the command has one of its own
	})
}

// complete offers nothing when the cluster cannot be asked: an error would garble the line that is being typed.
func (list lister) complete(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	directive := cobra.ShellCompDirectiveNoFileComp
	c, err := completionClient(cmd)
	if err != nil {
		return nil, directive
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	words, _ := list(ctx, c, typed)
	words = slices.DeleteFunc(words, func(w string) bool { return !strings.HasPrefix(w, typed) || strings.ContainsFunc(w, specialToShells) })
	if slices.ContainsFunc(words, func(w string) bool { return strings.HasSuffix(w, "/") }) {
		directive |= cobra.ShellCompDirectiveNoSpace
	}
	return words, directive
}

// specialToShells reports whether a shell may act on a character. Others choose the keys, and completion scripts expand
// what they are offered.
func specialToShells(r rune) bool {
	return !unicode.In(r, unicode.Letter, unicode.Mark, unicode.Digit) && !strings.ContainsRune("/._-:@+=,%", r)
}

// completionClient connects as the command would: cobra has parsed its flags, but runs none of its hooks.
func completionClient(cmd *cobra.Command) (*client.Client, error) {
	if cmd.Flags().Lookup("http-addr") == nil {
		cmd = cmd.Root()
	}
	if err := prepareFlags(cmd, nil); err != nil {
		return nil, err
	}
	text := func(name string) string { value, _ := cmd.Flags().GetString(name); return value }
	conn := connectFlags{token: text("token"), tls: client.TLS{
		CAFile: text("ca-file"), CAPath: text("ca-path"), CertFile: text("client-cert"), KeyFile: text("client-key"), ServerName: text("tls-server-name"),
	}}
	conn.addresses, _ = cmd.Flags().GetStringSlice("http-addr")
	return conn.open()
}

// listKeys lists one folder, from the asked node's own copy.
func listKeys(ctx context.Context, c *client.Client, typed string) ([]string, error) {
	keys, _, err := c.Keys(ctx, typed, "/", client.Stale(), client.Limit(maxCompletions))
	if len(keys) == maxCompletions {
		keys = append(keys, typed) // or the shell would fill in what only these have in common
	}
	return keys, err
}

func listSites(ctx context.Context, c *client.Client, _ string) (names []string, err error) {
	sites, _, err := c.Sites(ctx)
	for _, site := range sites {
		names = append(names, site.Name)
	}
	return names, err
}

var listNodes = listMembers(func(command.Server) bool { return true })

func listMembers(wanted func(command.Server) bool) lister {
	return func(ctx context.Context, c *client.Client, _ string) (names []string, err error) {
		sites, _, err := c.Sites(ctx)
		for _, site := range sites {
			for _, s := range site.Servers {
				if wanted(s) {
					names = append(names, s.Name)
				}
			}
		}
		return names, err
	}
}

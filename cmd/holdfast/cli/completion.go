package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/sitescmd"
	"github.com/holdfast-db/holdfast/command"
)

// completionTimeout is how long completion may block the shell when the cluster does not respond.
var completionTimeout = 2 * time.Second

// maxCompletions is the maximum number of keys that completion requests.
const maxCompletions = 1000

// A lister fetches candidate completions for the typed prefix from the cluster.
type lister func(ctx context.Context, c *client.Client, typed string) ([]string, error)

// flagChoices lists the valid values of the enumerated flags of agent and dev.
var flagChoices = map[string][]string{
	"role": {"voter", "spare", "learner"}, "tls": {"auto", "files", "off"}, "acl-default": {"deny", "allow"}, "default-read": {"stale", "leader"},
	"log-store": {"wal", "boltdb"}, "log-level": {"trace", "debug", "info", "warn", "error"}, "log-format": {"text", "json"},
}

// addCompletions registers the completions of cmd and its subcommands. The kind of an argument
// follows from its name in the usage line.
func addCompletions(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		addCompletions(sub)
	}

	if usage := strings.Fields(cmd.Use); len(usage) > 1 {
		lists := map[string]lister{"KEY": listKeys, "PREFIX": listKeys, "SITE": listSites, "NODE": listNodes}
		at := 0 // the position of the argument
		if usage[1] == "STORE" && len(usage) > 2 {
			at = 1
		}
		if list := lists[strings.Trim(usage[at+1], "[]")]; list != nil {
			cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
				if len(args) != at {
					return nil, cobra.ShellCompDirectiveDefault
				}
				return list.complete(cmd, args, typed)
			}
		}
	}

	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		var complete cobra.CompletionFunc
		switch {
		case f.Value.Type() == "kinds":
			complete = completeKinds
		case f.Name == "site":
			complete = lister(listSites).complete
		case f.Name == "id" && cmd.Name() == "transfer-leader":
			complete = listMembers(func(s command.Server) bool { return s.Voter && !s.Leader }).complete
		case f.Name == "id" && cmd.Name() == "remove-peer":
			complete = listNodes.complete
		case f.Name == "role" && cmd.Name() == "nodes":
			complete = cobra.FixedCompletions(sitescmd.Roles, cobra.ShellCompDirectiveNoFileComp)
		case flagChoices[f.Name] != nil && cliutil.IsSetting(cmd, f):
			complete = cobra.FixedCompletions(flagChoices[f.Name], cobra.ShellCompDirectiveNoFileComp)
		default:
			return
		}

		// Registration fails if the flag already has a completion, which then stays.
		_ = cmd.RegisterFlagCompletionFunc(f.Name, complete)
	})
}

// complete is a cobra.CompletionFunc. It offers nothing if the request fails, because an error
// message would garble the line that the user is typing.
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
	words = slices.DeleteFunc(words, func(w string) bool {
		return !strings.HasPrefix(w, typed) || strings.ContainsFunc(w, cliutil.SpecialToShells)
	})
	if slices.ContainsFunc(words, func(w string) bool { return strings.HasSuffix(w, "/") }) {
		directive |= cobra.ShellCompDirectiveNoSpace
	}
	return words, directive
}

// completionClient opens a client as the command would. During completion, cobra parses the flags
// but runs none of the command's hooks.
func completionClient(cmd *cobra.Command) (*client.Client, error) {
	if cmd.Flags().Lookup("http-addr") == nil {
		cmd = cmd.Root()
	}
	if err := prepareFlags(cmd, nil); err != nil {
		return nil, err
	}
	text := func(name string) string { value, _ := cmd.Flags().GetString(name); return value }
	conn := cliutil.Conn{Token: text("token"), RootSite: text("root-site"), TLS: client.TLS{
		CAFile: text("ca-file"), CAPath: text("ca-path"), CertFile: text("client-cert"), KeyFile: text("client-key"), ServerName: text("tls-server-name"),
	}}
	conn.Addresses, _ = cmd.Flags().GetStringSlice("http-addr")
	return conn.Open()
}

// listKeys lists one level of keys under the typed prefix, using a stale read.
func listKeys(ctx context.Context, c *client.Client, typed string) ([]string, error) {
	keys, _, err := c.Keys(ctx, typed, "/", client.Stale(), client.Limit(maxCompletions))
	if len(keys) == maxCompletions {
		// The list is truncated. Keep the shell from filling in a prefix that only these keys
		// share.
		keys = append(keys, typed)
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

// completeKinds completes the last item in a list of kinds of effects.
func completeKinds(_ *cobra.Command, _ []string, typed string) (words []string, _ cobra.ShellCompDirective) {
	earlier := typed[:strings.LastIndex(typed, ",")+1]
	for _, kind := range command.AllEffectKinds() {
		if word := earlier + string(kind); strings.HasPrefix(word, typed) {
			words = append(words, word)
		}
	}
	return words, cobra.ShellCompDirectiveNoFileComp
}

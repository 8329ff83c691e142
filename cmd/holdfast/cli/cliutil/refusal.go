package cliutil

import (
	"context"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
)

// Refusal is the error of a command whose effects were not accepted.
type Refusal struct {
	Effects []command.Effect
	// Command is the command line that accepts them.
	Command string
}

// Error returns the remedy. The effects are printed separately, each on its own line.
func (r *Refusal) Error() string {
	return "nothing was changed; to accept these effects, run: " + r.Command
}

// DoubtsKey is the context key for the errors of a dry run, a *[]error.
type DoubtsKey struct{}

// Doubt returns err, which may be nil. A dry run continues instead, so that it can report all errors, and fails at its end.
func Doubt(cmd *cobra.Command, err error) error {
	found, ok := cmd.Context().Value(DoubtsKey{}).(*[]error)
	if err == nil || !ok || !AllSet(cmd, "dry-run") {
		return err
	}
	*found = append(*found, err)
	return nil
}

// ArgsKey is the context key for the command-line arguments, a []string.
type ArgsKey struct{}

var (
	secretFlag  = regexp.MustCompile(`^--?([a-z-]*-)?(token|secret|password|user)$`)
	secretInURL = regexp.MustCompile(`(://)[^/]*(@)|([?&](?:token|password)=)[^&]*`)
)

// TypedWords returns the arguments of the command line, quoted for a shell. It replaces secrets with a placeholder.
func TypedWords(cmd *cobra.Command) (words []string) {
	args, _ := cmd.Context().Value(ArgsKey{}).([]string)
	for i, word := range args {
		if name, _, hasValue := strings.Cut(word, "="); hasValue && secretFlag.MatchString(name) {
			word = name + "=SECRET"
		} else if i > 0 && secretFlag.MatchString(args[i-1]) {
			word = "SECRET"
		}
		if word = ShellQuote(secretInURL.ReplaceAllString(word, "${1}${3}SECRET${2}")); word == "" {
			word = "''"
		}
		words = append(words, word)
	}
	return words
}

// ReplaceTypedWord keeps an argument that has turned out to be a secret out of TypedWords.
func ReplaceTypedWord(ctx context.Context, secret, name string) {
	args, _ := ctx.Value(ArgsKey{}).([]string)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], secret, name)
	}
}

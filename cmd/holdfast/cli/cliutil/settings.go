package cliutil

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/subosito/gotenv"
	"go.yaml.in/yaml/v4"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// EnvPrefix, followed by an underscore, begins the environment variable of every setting.
const EnvPrefix = "HOLDFAST"

// EnvName returns the name of the environment variable for a flag.
func EnvName(flag string) string {
	return EnvPrefix + "_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// IsSetting reports whether a flag can also be set in the environment or in the configuration file.
//
// Flags that change the meaning of a single request, such as --recurse and --cas, cannot. A
// leftover variable must not turn a single delete into a recursive one.
func IsSetting(cmd *cobra.Command, f *pflag.Flag) bool {
	if f.Name == "help" || f.Name == "config" || f.Name == "validate" {
		return false
	}
	return cmd.Name() == "agent" || cmd.Name() == "dev" || cmd.Root().Flags().Lookup(f.Name) != nil
}

// HasVariable reports whether the environment can set a flag. It cannot set the agent's --strict, because a forgotten
// variable would override the refusals of every later start.
func HasVariable(cmd *cobra.Command, f *pflag.Flag) bool {
	return IsSetting(cmd, f) && f.Name != "strict"
}

// ApplySettings sets each flag of cmd that is not on the command line from the environment, or else
// from the configuration file, if cmd has a --config flag. Empty variables and null values count as
// unset.
func ApplySettings(cmd *cobra.Command) (err error) {
	var path string
	if f := cmd.Flags().Lookup("config"); f != nil && cmd.Name() != "recover" { // its file has the agent's settings
		path = cmp.Or(f.Value.String(), os.Getenv(EnvName("config")))
	}
	var file map[string]any
	if path != "" {
		if file, err = readConfigFile(cmd, path); err != nil {
			return err
		}
	}
	if fs := cmd.Flags(); onCommandLine(fs, "auth-method") && onCommandLine(fs, "token") {
		return problem.New("give only one of them", "--token cannot be used with --auth-method")
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if err != nil || f.Changed || !IsSetting(cmd, f) {
			return
		}
		if value, inEnvironment := os.LookupEnv(EnvName(f.Name)); value != "" && HasVariable(cmd, f) {
			err = setFlag(cmd, f, EnvName(f.Name), value)
			_ = cmd.Flags().SetAnnotation(f.Name, fromEnvironment, nil) // the flag exists
		} else if value, inFile := file[f.Name]; value != nil {
			err = setFlag(cmd, f, f.Name+" in "+path, expandConfigDir(value, path))
			_ = cmd.Flags().SetAnnotation(f.Name, fromFile, nil) // the flag exists
		} else if inEnvironment || inFile {
			_ = cmd.Flags().SetAnnotation(f.Name, leftBlank, nil) // the flag exists
		}
	})
	cmd.Flags().VisitAll(func(f *pflag.Flag) { err = cmp.Or(err, checkSecretPath(f)) })
	return err
}

// ConfigDir, at the start of a value in a configuration file, stands for the directory of that file.
const ConfigDir = "${CONFIG_DIR}/"

// expandConfigDir replaces ConfigDir in a value from the file at path.
func expandConfigDir(value any, path string) any {
	text, _ := value.(string)
	if rest, ok := strings.CutPrefix(text, ConfigDir); ok {
		return filepath.Join(filepath.Dir(path), rest)
	}
	return value
}

// leftBlank annotates a flag for which ApplySettings found only an empty variable or a null value.
const leftBlank = "left-blank"

// IsMentioned reports whether the command line, the environment or the configuration file names f, even without a value.
func IsMentioned(f *pflag.Flag) bool {
	_, blank := f.Annotations[leftBlank]
	return f.Changed || blank
}

// decoders maps the extension of a configuration file to its decoder.
var decoders = map[string]func(text []byte, into any) error{
	"yaml": yaml.Unmarshal, "yml": yaml.Unmarshal, "toml": toml.Unmarshal, "json": json.Unmarshal,
	"env": decodeDotenv, "dotenv": decodeDotenv,
}

// decodeDotenv decodes NAME=value lines into a *map[string]any. Its errors quote nothing from the file,
// because a rejected line may be a secret.
func decodeDotenv(text []byte, into any) error {
	env, err := gotenv.StrictParse(bytes.NewReader(text))
	if err != nil {
		for i, line := range strings.Split(string(text), "\n") {
			if strings.Contains(err.Error(), "`"+strings.TrimSpace(line)+"`") {
				return fmt.Errorf("line %d does not have the form NAME=value", i+1)
			}
		}
		return errors.New("a line does not have the form NAME=value, or a quote is never closed")
	}
	for name, value := range env {
		(*into.(*map[string]any))[name] = value
	}
	return nil
}

// readConfigFile returns the settings in a configuration file, with their keys in lower case. It
// rejects keys that are not flags of cmd.
func readConfigFile(cmd *cobra.Command, path string) (map[string]any, error) {
	b, err := os.ReadFile(path)
	if pe, ok := errors.AsType[*os.PathError](err); ok {
		remedy := "check --config"
		if errors.Is(err, os.ErrPermission) {
			remedy = "give the node's files to the user that runs it; for the packaged service, run chown -R holdfast: /etc/holdfast"
		}
		return nil, problem.New(remedy, "cannot read configuration file %s: %w", path, pe.Err)
	}
	kind := strings.TrimPrefix(strings.ToLower(filepath.Ext(path)), ".")
	if decoders[kind] == nil {
		return nil, problem.New("use the extension .yaml, .toml or .json", "cannot tell the format of configuration file %s", path)
	}
	if err == nil {
		b, err = asWritten(kind, b)
	}
	if err != nil {
		return nil, problem.New("correct the file", "cannot parse configuration file %s: %w", path, err)
	}
	file := map[string]any{}
	if err := decoders[kind](b, &file); err != nil {
		return nil, problem.New("correct the file", "cannot parse configuration file %s: %w", path, err)
	}
	for key, value := range file {
		if lower := strings.ToLower(key); lower != key {
			delete(file, key)
			file[lower] = value
		}
	}

	var known []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if IsSetting(cmd, f) && !f.Hidden {
			known = append(known, f.Name)
		}
	})
	keys := leafKeys("", file)
	slices.Sort(keys)
	for _, key := range keys {
		if f := cmd.Flags().Lookup(key); f == nil || !IsSetting(cmd, f) {
			// A secret in base64 looks like a name without a value.
			if value, ok := file[key].(string); ok && strings.HasSuffix(kind, "env") && strings.Trim(value, "=") == "" {
				return nil, problem.New("remove that line", "configuration file %s has an unknown key without a value", path)
			}
			return nil, problem.New(DidYouMean(key, known, "", cmd.CommandPath()+" --help lists the flags, whose names are the valid keys"),
				"configuration file %s has an unknown key %q", path, key)
		}
	}
	return file, nil
}

// leafKeys returns the keys of all values in m that are not maps, in lower case. It joins the keys
// of nested maps with dots.
func leafKeys(prefix string, m map[string]any) (keys []string) {
	for key, value := range m {
		if nested, ok := value.(map[string]any); ok {
			keys = append(keys, leafKeys(prefix+key+".", nested)...)
		} else {
			keys = append(keys, strings.ToLower(prefix+key))
		}
	}
	return keys
}

// asWritten converts a configuration file to UTF-8 and, in YAML and JSON, quotes its numbers so
// that they keep their spelling. A site named 0042 or 1e3 is not a number, although YAML parses it
// as one.
func asWritten(kind string, file []byte) ([]byte, error) {
	text, err := WholeText(file)
	if err != nil {
		return nil, err
	}
	switch kind {
	case "yaml", "yml":
		var all yaml.Node
		if err := yaml.NewDecoder(bytes.NewReader(text)).Decode(&all); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		markAsStrings(&all)
		return yaml.Marshal(&all)
	case "json":
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		var all map[string]any
		if err := DecodeOnly(d, &all); err != nil {
			return nil, err
		}
		for key, value := range all {
			if n, ok := value.(json.Number); ok {
				all[key] = n.String()
			}
		}
		return json.Marshal(all)
	}
	return text, nil
}

// markAsStrings marks all scalars in and below n as strings, except nulls.
func markAsStrings(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.Tag != "!!null" {
		n.Tag, n.Style = "!!str", yaml.DoubleQuotedStyle
	}
	for _, of := range n.Content {
		markAsStrings(of)
	}
}

// setFlag sets f to a value from the environment or the configuration file. source names the
// variable or key in errors.
func setFlag(cmd *cobra.Command, f *pflag.Flag, source string, value any) error {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		var items []string
		switch v := value.(type) {
		case []any:
			for _, item := range v {
				items = append(items, fmt.Sprint(item))
			}
		default:
			for item := range strings.SplitSeq(fmt.Sprint(v), ",") {
				items = append(items, strings.TrimSpace(item))
			}
		}
		f.Changed = true
		return list.Replace(items)
	}
	switch value.(type) {
	case []any, map[string]any:
		return problem.New("use a single value", "%s holds more than one value", source)
	}
	if _, ok := value.(float64); ok && f.Value.Type() == "string" {
		return problem.New("put it in quotes", "%s must be a string, not a number", source)
	}
	text := fmt.Sprint(value)
	if f.Value.Type() == "duration" {
		text = strings.ReplaceAll(text, " ", "") // accept "5 s"
	}
	if err := cmd.Flags().Set(f.Name, text); err != nil {
		if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			err = invalid.Unwrap()
		}
		return badValue(source, text, f, err)
	}
	return nil
}

// fromFile is the annotation of a flag whose value came from the configuration file.
const fromFile = "from-file"

// fromEnvironment is the annotation of a flag whose value came from its environment variable.
const fromEnvironment = "from-environment"

// onCommandLine reports whether a flag has a value that is not empty and did not come from the environment.
func onCommandLine(fs *pflag.FlagSet, name string) bool {
	f := fs.Lookup(name)
	if f == nil {
		return false
	}
	_, inherited := f.Annotations[fromEnvironment]
	return f.Changed && !inherited && f.Value.String() != ""
}

// SetByFile reports whether ApplySettings took a flag's value from the configuration file.
func SetByFile(cmd *cobra.Command, name string) bool {
	_, ok := cmd.Flags().Lookup(name).Annotations[fromFile]
	return ok
}

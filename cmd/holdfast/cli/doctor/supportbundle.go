package doctor

import (
	"archive/zip"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// namingSeries matches the metrics whose labels name key prefixes or clients.
var namingSeries = regexp.MustCompile(`(?m)^holdfast_(condition\{|(quota|usage)_.*(prefix=|owner=|` + command.HourlyQuota + `)).*\n`)

// omitted replaces a text that may contain key names.
const omitted = "(omitted)"

// redact removes the names of keys from c, and from the findings that Diagnose derives from it.
func (c *Cluster) redact() {
	c.redacted = true
	omit := func(text *string) {
		if *text != "" {
			*text = omitted
		}
	}
	for i := range c.Nodes {
		s := &c.Nodes[i].Replica
		omit(&s.WithheldKeys)
		omit(&s.UnprotectedKeys)
		for j, d := range s.Damaged {
			s.Damaged[j] = command.Corruption{Table: d.Table, Found: d.Found}
		}
		s.Health = nil
		if s.Edge != nil {
			s.Edge.Subset, s.Edge.Fetching = nil, nil
			omit(&s.Problem)
			omit(&s.Degraded)
			omit(&c.Nodes[i].NotReady)
		}
	}
	for i := range c.Edges.All {
		omit(&c.Edges.All[i].Problem)
	}
}

// NewSupportBundleCommand returns the support-bundle command.
func NewSupportBundleCommand() *cobra.Command {
	var f doctorFlags
	cmd := &cobra.Command{
		Use:   "support-bundle FILE",
		Short: "Save diagnostics to a zip file, without secrets or values",
		Long: `Save the findings of holdfast doctor, the list of members, and each node's status
and metrics to a zip file. With --agent-config, add this host's settings. With a
management token, a voter fetches those of remote sites. To include a site that
is cut off, use a token with only agent read and operator read permission.

The file contains the names of nodes, sites, addresses and files. It contains no
keys, values or tokens, and no setting that could hold a secret. Logs are left
out, because they contain key names.`,
		Example: "  holdfast support-bundle bundle.zip",
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			e, err := f.examine(cmd)
			if err != nil {
				return err
			}
			messages, err := cliutil.WriteOutput(cmd, args[0], e.writeBundle)
			if err != nil {
				return err
			}
			return f.LineTo(messages, map[string]string{"File": args[0]}, "saved %s", args[0])
		},
	}
	f.add(cmd)
	return cmd
}

func (e examination) writeBundle(w io.Writer) error {
	type file struct {
		name    string
		content any // a string is written as is, anything else as JSON
	}
	files := []file{
		{"doctor.txt", e.String()}, {"cluster.json", e.cluster}, {"host.json", e.host},
		{"version.json", cliutil.NewVersionReport()},
	}
	if e.settings != nil {
		files = append(files, file{"settings.json", publicSettings(e.settings)})
	}
	for i, n := range e.cluster.Nodes {
		if n.Metrics != "" {
			name := fmt.Sprintf("metrics/%d-%s.txt", i+1, siterules.NamePattern.FindString(n.Name))
			files = append(files, file{name, namingSeries.ReplaceAllString(n.Metrics, "")})
		}
	}
	snapshotFile := zip.NewWriter(w)
	for _, f := range files {
		out, err := snapshotFile.CreateHeader(&zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: time.Now()})
		if err != nil {
			return err
		}
		if text, ok := f.content.(string); ok {
			_, err = io.WriteString(out, text)
		} else {
			err = cliutil.WriteJSON(out, f.content)
		}
		if err != nil {
			return err
		}
	}
	return snapshotFile.Close()
}

// publicTypes and publicTexts list the settings whose values a support bundle shows, by type and by
// name. A text setting is hidden unless it is listed, so a new flag cannot leak a secret.
var (
	publicTypes = []string{"bool", "int", "uint64", "float64", "duration", "size"}
	publicTexts = []string{
		"node", "site", "role", "datacenter", "data-dir", "standby-data-dir", "http", "https", "raft", "advertise-http", "advertise-raft", "join",
		"tls", "acl-default", "allow-clients", "allow-nodes", "proxies", "default-read", "log-store", "log-level", "log-format",
	}
)

func publicSettings(flags *pflag.FlagSet) map[string]string {
	settings := map[string]string{}
	flags.VisitAll(func(f *pflag.Flag) {
		switch {
		case !f.Changed:
		case slices.Contains(publicTypes, f.Value.Type()) || slices.Contains(publicTexts, f.Name):
			settings[f.Name] = f.Value.String()
		default:
			settings[f.Name] = "(hidden)"
		}
	})
	return settings
}

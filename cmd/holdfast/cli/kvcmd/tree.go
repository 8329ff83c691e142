package kvcmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// keyTree is a key or a prefix in the output of kv tree. The name of a prefix ends with a slash, so
// the key "a" and the prefix "a/" are siblings.
type keyTree struct {
	Name string
	// IsKey reports that a key has exactly this name, which is possible for a prefix too.
	IsKey bool
	// Keys is the number of keys here and below, including those beyond --depth.
	Keys     int
	Value    []byte     `json:",omitempty"`
	Children []*keyTree `json:",omitempty"`
}

func newKVTree() *cobra.Command {
	var (
		conn   cliutil.Conn
		reads  consistency.ReadFlags
		depth  uint
		values bool
	)
	cmd := &cobra.Command{
		Use:   "tree [PREFIX]",
		Short: "Show keys as a tree",
		Long: `Show the keys that start with PREFIX, or all keys, as a tree whose levels are
separated by slashes.`,
		Example: `  holdfast kv tree app/ --values

  # Show the top two levels, and count the keys below them
  holdfast kv tree --depth 2`,
		Args: cliutil.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if depth == 0 && cmd.Flags().Changed("depth") {
				return problem.New("use 1 or more, or omit --depth to show all levels", "--depth 0 would show nothing")
			}

			c, opts, err := reads.Open(cmd, &conn)
			if err != nil {
				return err
			}
			prefix := strings.Join(args, "")
			if prefix == "/" {
				prefix = ""
			}
			root := &keyTree{Name: prefix[:strings.LastIndex(prefix, "/")+1]}

			var (
				records []command.Record
				keys    []string
				meta    client.Meta
			)
			if values {
				records, meta, err = c.List(cmd.Context(), prefix, opts...)
			} else {
				keys, meta, err = c.Keys(cmd.Context(), prefix, "", opts...)
			}
			if err != nil {
				return err
			}

			for _, r := range records {
				root.add(r.Key, r.Value, depth)
			}
			for _, key := range keys {
				root.add(key, nil, depth)
			}

			if err := reads.ReportListing(cmd, conn, c, prefix, meta, root.Keys == 0); err != nil {
				return err
			}

			if conn.JSON {
				return cliutil.WriteJSON(cmd.OutOrStdout(), root)
			}
			return cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error {
				root.print(w, "", "", values)
				_, err := fmt.Fprintf(w, "\n%s\n", units.Plural(root.Keys, "key"))
				return err
			})
		},
	}

	conn.Add(cmd)
	reads.Add(cmd)
	reads.AddRev(cmd)
	reads.AddHeld(cmd)
	cmd.Flags().UintVar(&depth, "depth", 0, "number of levels to show (default: all)")
	cmd.Flags().BoolVar(&values, "values", false, "show the beginning of each value, or whole values with --json")
	return cmd
}

// add adds a key to the root t, down to the given depth unless that is 0. Keys must be added in
// ascending order.
func (t *keyTree) add(key string, value []byte, depth uint) {
	t.Keys++
	level := uint(0)
	for name := range strings.SplitAfterSeq(strings.TrimPrefix(key, t.Name), "/") {
		if name == "" {
			break // The key ends with a slash.
		}
		if level++; depth > 0 && level > depth {
			return
		}
		if n := len(t.Children); n == 0 || t.Children[n-1].Name != name {
			t.Children = append(t.Children, &keyTree{Name: name})
		}
		t = t.Children[len(t.Children)-1]
		t.Keys++
	}
	t.IsKey, t.Value = true, value
}

// print writes the line of t after branch, and the lines of its children after indent.
func (t *keyTree) print(w io.Writer, branch, indent string, values bool) {
	line := cmp.Or(t.Name, ".")
	if values && t.IsKey {
		line += " = " + display.Excerpt(t.Value)
	}
	if cutOff := len(t.Children) == 0 && (t.Keys > 1 || (t.Keys == 1 && !t.IsKey)); cutOff {
		line += " (" + units.Plural(t.Keys, "key") + ")"
	}
	fmt.Fprintln(w, branch+cliutil.Printable(line))
	for i, child := range t.Children {
		if i < len(t.Children)-1 {
			child.print(w, indent+"├── ", indent+"│   ", values)
		} else {
			child.print(w, indent+"└── ", indent+"    ", values)
		}
	}
}

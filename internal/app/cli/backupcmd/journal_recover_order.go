package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
)

// Several sources may have parts of one lost timeline, and values alone cannot show which is later.
// A recovery therefore describes its source in the reason of its changes.
const (
	recoveredMark = ", lost writes up to revision "
	unwrittenMark = ", also under "

	conflictOutdated = "a source with later writes has been recovered or dismissed"
)

// markRecovered adds the source's last revision to the reason of a recovery. It also adds the common prefix
// of the keys that are not written, because their own history will not show the recovery.
func markRecovered(reason string, end uint64, keys []*LostKey) string {
	var unwritten []string
	for _, k := range keys {
		if k.Action == "none" || k.Conflict != "" && k.Conflict != conflictOutdated {
			unwritten = append(unwritten, k.Key)
		}
	}
	mark := fmt.Sprint(recoveredMark, end)
	if len(unwritten) > 0 {
		prefix, last := slices.Min(unwritten), slices.Max(unwritten)
		for !strings.HasPrefix(last, prefix) || len(strconv.QuoteToASCII(prefix)) > command.MaxReason/3 {
			prefix = prefix[:len(prefix)-1]
		}
		mark += unwrittenMark + strconv.QuoteToASCII(prefix)
	}
	return strings.ToValidUTF8(reason[:min(len(reason), command.MaxReason-len(mark))], "") + mark
}

// parseRecovered returns the revision and the quoted prefix that markRecovered has added, or zero values.
func parseRecovered(ch client.Change) (end uint64, quoted string) {
	if ch.Author == nil {
		return 0, ""
	}
	_, text, _ := strings.Cut(ch.Author.Reason, recoveredMark)
	text, quoted, _ = strings.Cut(text, unwrittenMark)
	end, _ = strconv.ParseUint(text, 10, 64)
	return end, quoted
}

// supersedes reports whether ch has recovered the key from a source that ends before its last lost change.
func (k *LostKey) supersedes(ch client.Change) bool {
	end, _ := parseRecovered(ch)
	return k.fork < end && end < k.Revision
}

// isRecoveredBy reports whether an earlier recovery has written the key's last lost change as ch.
func (k *LostKey) isRecoveredBy(ch client.Change) bool {
	if end, _ := parseRecovered(ch); ch.Index <= k.fork || end == 0 || end < k.Revision {
		return false
	}
	if ch.Op != client.OpPut {
		return k.Action == "delete"
	}
	return k.Action == "put" && ch.Record.Copied().Equal(k.Last.Copied())
}

// keepLaterRecoveries marks the keys as conflicts that a recovery from a later source may have left unwritten.
func (f *recovery) keepLaterRecoveries(cmd *cobra.Command, c *client.Client, keys []*LostKey) {
	if writes, conflicts := CountLost(keys); f.force || writes+conflicts == 0 {
		return
	}
	prefixes, err := f.recoveredLater(cmd.Context(), c, keys[0].fork)
	for prefix := range prefixes {
		for _, k := range keys {
			if k.Action != "none" && (k.Conflict == "" || k.maybeEphemeral) && strings.HasPrefix(k.Key, prefix) {
				k.Conflict = conflictOutdated
			}
		}
	}
	if err != nil && !cliutil.IsUnreadable(err) {
		f.effects.Add(command.Effect{Kind: command.EffectOverwrite, Summary: "cannot check whether a source with later writes has been recovered: " + err.Error()})
	}
}

// recoveredLater returns the prefixes under which a source that ends after this one has been recovered.
func (f *recovery) recoveredLater(ctx context.Context, c *client.Client, fork uint64) (map[string]bool, error) {
	if f.isSettledByJournal(ctx, c) {
		return map[string]bool{"": true}, nil
	}
	prefixes := map[string]bool{}
	for from := fork + 1; ; {
		_, _, err := c.Changes(ctx, "", client.Span{From: from}, func(ch client.Change) error {
			end, quoted := parseRecovered(ch)
			if prefix, err := strconv.Unquote(quoted); err == nil && end > f.end {
				prefixes[prefix] = true
			}
			return nil
		}, client.Consistent())
		var compacted *client.Error
		switch {
		case cliutil.IsUnreadable(err): // the token may only have access to its own keys
			return prefixes, nil
		case !errors.As(err, &compacted) || compacted.Oldest <= from:
			return prefixes, err
		}
		from = compacted.Oldest
	}
}

// isSettledByJournal reports whether a journal has a lost timeline beyond the end of this source, and no
// unrecovered writes. That reveals a recovery that wrote nothing, or whose changes have left history.
func (f *recovery) isSettledByJournal(ctx context.Context, c *client.Client) bool {
	b, _ := c.Backup(ctx) // the token may only have access to keys
	return slices.ContainsFunc(b.Coverage, func(i command.Interval) bool {
		if i.Source == command.SourceHistory || i.First.Revision > f.end || i.Last.Revision <= f.end ||
			slices.ContainsFunc(b.Unrecovered, func(l command.Loss) bool { return l.Name == i.Name }) {
			return false
		}
		// A journal reports its lost writes only once it follows the cluster again, on a new timeline.
		return slices.ContainsFunc(b.Coverage, func(next command.Interval) bool {
			return next.Name == i.Name && next.Timeline > i.Timeline && 0 < next.Follows && next.Follows < i.Last.Revision
		})
	})
}

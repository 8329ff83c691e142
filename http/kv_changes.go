package http

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/feed"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// changeList is the state of one GET /v1/changes request. A revision may be far larger than the memory that a request
// may use, so the list is sent in pages. Its end is found first, because the headers state it.
type changeList struct {
	changes
	prefix string
	omit   string // the value of ParamOmit
}

// getChanges serves GET /v1/changes/PREFIX. It lists the changes of all keys under a prefix, oldest
// first, in whole revisions.
func (s *Server) getChanges(x *Exchange) error {
	prefix := x.PathArg()
	// Mark the response even if no unreadable key exists now, because such a key may have been
	// deleted or may be written later.
	x.markRules(prefix)
	if x.wantsFeed() && !x.Query.Has(ParamOmit) {
		return s.getFeed(x, prefix)
	}

	opts, err := x.prefixReadOptions(prefix)
	c := changeList{prefix: prefix, omit: x.Query.Get(ParamOmit)}
	if err == nil {
		c.changes, err = x.readChanges(changesLimit)
	}
	if err == nil && x.Query.Among(ParamSet(ParamInit, ParamProgress)) != 0 {
		err = BadRequest("Invalid init or progress: they only apply to a stream").Advise("add stream, or remove them")
	}
	canOmit := !x.wantsFeed() && (c.omit == "prev" || c.omit == "values")
	if err == nil && x.Query.Has(ParamOmit) && !canOmit {
		err = BadRequest("Invalid omit: it must be prev or values, and does not apply to a stream")
	}
	if err == nil && c.from == 0 {
		err = BadRequest("Invalid from: give the first index to return, which must be 1 or more")
	}
	if err == nil {
		err = x.AwaitIndex(command.Target{Kind: command.TargetPrefix, Key: prefix}, opts)
	}
	if err != nil {
		return err
	}

	var index uint64 // the response is complete up to this revision
	deadline, paused := x.start.Add(opts.Wait), false
	for waiting, mayHold := opts.Wait > 0, opts.Wait > 0 && !x.Query.Has(ParamTo); ; {
		leaderless := x.leaderLoss(opts.Mode)
		info, err := x.Store.Read(x.Context(), opts, func(v command.View) error {
			x.clusterHeader(v.Cluster().ID)
			if err := c.findEnd(v); err != nil {
				return err
			}
			index = min(c.next-1, v.Revision())
			return c.page(v)
		})
		if err == nil && c.from-1 > info.Revision && x.neverIssued(c.from-1) {
			err = command.ErrCompacted.With("revision %d does not exist in this cluster, which is at revision %d: the cluster was rebuilt or reverted to an older state",
				c.from-1, info.Revision)
		}
		if err == nil {
			err = x.discountReplay(&info, opts, prefix, index)
		}
		if err != nil {
			return x.FailRead(&info, err)
		}

		if !paused && x.pausedAfterRead() {
			paused = true
			continue
		}
		if waiting && c.count == 0 && c.next <= c.to {
			// There are no matching changes before c.next, so they need not be searched again. Read
			// once more even if the wait times out, so that the response headers are current.
			c.from = c.next
			dismissed := x.dismissal(opts.Mode)
			waiting = x.whileListed(dismissed, leaderless, func(ctx context.Context) bool {
				return s.awaitRevision(ctx, c.next, x.limitToTokenExpiry(deadline))
			})
			if wake.IsClosed(dismissed) {
				return x.dismiss()
			}
			if x.goesElsewhere() && wake.IsClosed(leaderless) {
				waiting = false // The response tells the client.
			}
			continue
		}

		if mayHold && c.count > 0 {
			switch outcome, err := x.awaitBacklog(opts, info, c.at, deadline); {
			case err != nil:
				return err
			case outcome == holdEnded:
				mayHold = false
				continue
			case outcome == stillHeld:
				c.begin()
				x.closeList()
				index, c.next, x.read.hasNextPage = c.from-1, c.from, false
			}
		}

		x.markRules(prefix) // The token may have lost a right while the request was waiting.
		x.ReadHeaders(&info, max(index, 1))
		x.oldestHeader(&info)
		c.nextHeader()
		x.historyHeader(&info)
		if x.read.hasNextPage {
			return x.streamList(x.pagesAt(&info, prefix, c.at, c.page))
		}
		return x.replyList()
	}
}

// describe is like feed.DescribeChange, without the parts that the request omits.
func (c *changeList) describe(v command.View, ch *command.Change) (compact.Change, error) {
	described, err := feed.DescribeChange(v, ch)
	if c.omit != "" {
		described.Prev = nil
	}
	if c.omit == "values" {
		described.Record.Value = nil
	}
	return described, err
}

// findEnd counts the changes of the response, and sets the revisions of its first and last change.
func (c *changeList) findEnd(v command.View) error {
	c.begin()
	size, start := 0, command.EndOf(0)
	reached, err := feed.Scan(v, c.prefix, command.EndOf(c.from-1), c.to, c.began, func(ch *command.Change) (bool, error) {
		if c.full(ch.At.Revision) {
			c.next = ch.At.Revision
			return false, nil
		}
		if c.count == 0 {
			start = command.EndOf(ch.At.Revision - 1)
		}
		c.count, c.at = c.count+1, ch.At.Revision
		described, err := c.describe(v, ch)
		for _, rec := range []*command.Record{&described.Record, described.Prev} {
			if rec != nil {
				size += entryOverhead + len(rec.Key) + len(rec.Value)*4/3
			}
		}
		if size >= changesBytes {
			c.next = c.at + 1 // The rest of this revision need not be counted.
		}
		return c.next == 0, err
	})
	fill(&c.next, reached.Revision+1)
	c.x.read.from = cursor{change: start}
	return err
}

// page appends the changes from x.read.from on, until the page is full or the list ends.
func (c *changeList) page(v command.View) (err error) {
	x, r := c.x, &c.x.read
	r.to = r.from
	r.to.change, err = feed.Scan(v, c.prefix, r.from.change, c.at, time.Now(), func(ch *command.Change) (bool, error) {
		if x.buffered() >= streamPiece {
			return false, nil
		}
		described, err := c.describe(v, ch)
		x.separate(r.to.count)
		x.addChange(&described)
		r.to.count++
		return true, err
	})
	r.hasNextPage = r.to.change.Before(command.EndOf(c.at))
	if !r.hasNextPage {
		x.closeList()
	}
	return err
}

// awaitsReplay reports whether an edge has yet to replay changes under prefix after the given revision.
func (x *Exchange) awaitsReplay(info *command.ReadInfo, prefix string, after uint64) bool {
	return info.Replay != nil && info.Replay.Delays(x.Root()+prefix, after)
}

// discountReplay makes the staleness in info unknown if the client's next changes await a replay, because
// the node's staleness describes only its current values. It then fails if o limits the staleness.
func (x *Exchange) discountReplay(info *command.ReadInfo, o command.ReadOptions, prefix string, after uint64) error {
	if !x.awaitsReplay(info, prefix, after) {
		return nil
	}
	info.StalenessKnown, info.FreshAsOf = false, time.Time{}
	if o.MaxStale > 0 {
		return errReplaying(after)
	}
	return nil
}

func errReplaying(after uint64) error {
	return command.ErrTooStale.With("this edge has the current values, but is still fetching the changes after revision %d", after)
}

// awaitRevision waits until this node has applied a revision, and reports
// whether it has. It gives up at the deadline, and when the server stops.
func (s *Server) awaitRevision(ctx context.Context, revision uint64, deadline time.Time) bool {
	left := time.Until(deadline)
	if left <= 0 {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	o := command.ReadOptions{Mode: command.ReadStale, MinRevision: revision, Wait: left, MayCome: true}
	_, err := s.unguarded.Read(ctx, o, func(command.View) error { return nil })
	return err == nil
}

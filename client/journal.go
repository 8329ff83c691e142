package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Journaled delays the response to a write until enough of the named journals have the write on
// disk, or until d has passed. A journal is a continuous record of the cluster's changes that is
// stored outside the cluster. need is the number of journals required, and zero means all of them.
// If d is zero, the server waits for 5 seconds.
//
// After a timeout the write is committed, and the call returns its usual results with [ErrAwaitTimeout].
// Meta.Journaled then lists the journals that have the write.
func Journaled(need int, d time.Duration, names ...string) WriteOption {
	return func(o *writeOptions) {
		list := strings.Join(names, ",")
		if need != 0 {
			list = strconv.Itoa(need) + ":" + list
		}
		o.query.Set("journaled", list)
		if d > 0 {
			o.query.Set("wait", d.String())
		}
		o.wait += max(d, 5*time.Second)
	}
}

// Journals returns the status of all journals, as reported to the leader.
func (c *Client) Journals(ctx context.Context) ([]command.Journal, error) {
	return withoutMeta(call[[]command.Journal](ctx, c, getRequest("/v1/journals")))
}

const journalStatePath = "/v1/journal/state/"

// ForgetJournal removes a journal that is no longer running from the cluster's list. It does not
// delete the journal's files.
func (c *Client) ForgetJournal(ctx context.Context, name string) error {
	_, err := c.delete(ctx, journalStatePath+name)
	return err
}

// Backup returns the settings and status of the continuous backup, which is a journal that the
// cluster writes itself.
func (c *Client) Backup(ctx context.Context) (command.Backup, error) {
	return withoutMeta(call[command.Backup](ctx, c, getRequest("/v1/backup")))
}

// SetBackup enables or reconfigures the continuous backup. If s is nil, it disables the backup and
// leaves the existing files in place.
func (c *Client) SetBackup(ctx context.Context, s *command.BackupSettings) error {
	r := withModifyIndex(ctx, request{method: http.MethodDelete, path: "/v1/backup", write: true})
	if s != nil {
		r.method = http.MethodPut
		r.body, _ = json.Marshal(s)
	}
	_, err := c.doMeta(ctx, r, new(bool))
	return err
}

const requirementsPath = "/v1/backup/required/"

// SetJournalRequirement makes every write under a prefix wait for journals, which must be running. A
// write that they do not confirm in time fails with [ErrNotJournaled], although it is committed.
func (c *Client) SetJournalRequirement(ctx context.Context, r command.JournalRequirement) error {
	path, err := keyPath(requirementsPath, "prefix", r.Prefix)
	if err == nil {
		put := withModifyIndex(ctx, request{method: http.MethodPut, path: path, write: true})
		body := struct{ Journaled, Wait string }{r.Journaled, r.Wait}
		_, _, err = callJSON[bool](ctx, c, put, body)
	}
	return err
}

// RemoveJournalRequirement removes the requirement that has exactly the given prefix. It returns
// [ErrKeyNotFound] if there is none.
func (c *Client) RemoveJournalRequirement(ctx context.Context, prefix string) error {
	path, err := keyPath(requirementsPath, "prefix", prefix)
	if err == nil {
		_, err = c.delete(ctx, path)
	}
	return err
}

// AwaitRequiredJournals waits for journals as a write of all keys under prefix would, but writes nothing. Call it
// if you skip a write because the key already has the wanted contents, which may come from a write that
// failed with [ErrNotJournaled].
func (c *Client) AwaitRequiredJournals(ctx context.Context, prefix string) error {
	return c.AwaitRequiredJournalsAt(ctx, prefix, 0)
}

// AwaitRequiredJournalsAt is like [Client.AwaitRequiredJournals], but waits only for the writes up to a revision, unless
// that is 0. The node need not have applied it.
func (c *Client) AwaitRequiredJournalsAt(ctx context.Context, prefix string, revision uint64) error {
	_, err := c.awaitRequired(ctx, prefix, revision)
	return err
}

// RequiresJournals reports whether a write of any key under prefix would wait for journals, and waits as such a
// write would. Unlike [Client.Backup], it works at an edge, and needs only read access to the prefix.
func (c *Client) RequiresJournals(ctx context.Context, prefix string) (bool, error) {
	meta, err := c.awaitRequired(ctx, prefix, 0)
	if errors.Is(err, command.ErrNotJournaled) {
		return true, nil
	}
	return meta.Journaled != "", err
}

func (c *Client) awaitRequired(ctx context.Context, prefix string, revision uint64) (Meta, error) {
	path, err := keyPath("/v1/journaled/", "prefix", prefix)
	if err != nil {
		return Meta{}, err
	}
	r := request{method: http.MethodPost, path: path} // safe to repeat, so not marked as a write
	r.query.SetNonZero("index", revision)
	return c.doMeta(ctx, r, new(bool))
}

// AcknowledgeLosses clears the alert for ranges of revisions that can no longer be restored, and
// returns those ranges. name selects the source: a journal's name, "backup" or "history". An empty
// name selects all sources.
func (c *Client) AcknowledgeLosses(ctx context.Context, name string) ([]command.Loss, error) {
	return withoutMeta(call[[]command.Loss](ctx, c, request{method: http.MethodDelete, path: "/v1/backup/losses/" + name, write: true}))
}

// AckJournal reports to the cluster which revisions a journal has on disk. It is meant for programs
// that write a journal, such as "holdfast backup journal".
//
// It returns the revision that writes with the [Journaled] option are waiting for. The call blocks
// for up to one second, and returns early if a write is waiting for a revision that the journal
// does not have yet.
func (c *Client) AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error) {
	r := request{method: http.MethodPut, path: journalStatePath + name} // safe to repeat, so not marked as a write
	res, _, err := callJSON[struct{ Wanted uint64 }](ctx, c, r, ack)
	return res.Wanted, err
}

// JournalChanges returns a page of the revisions that follow the given position, encoded in the
// journal format. It is meant for programs that write a journal. If no new revision appears within
// a second, the page contains no revisions.
//
// It returns [ErrCompacted] if the cluster's history does not continue from that position.
func (c *Client) JournalChanges(ctx context.Context, after command.PointInTime) (page []byte, err error) {
	r := request{method: http.MethodGet, path: "/v1/journal/changes", monitored: true, query: param("after", journalPosition(after))}
	err = c.failover(ctx, r, func(s server) (bool, error) {
		ctx, dog := newWatchdog(ctx, c.timeout)
		defer dog.stop()
		res, sent, err := c.sendOnce(ctx, s, r, dog)
		if err == nil {
			defer res.Body.Close()
			body := bytes.NewBuffer(make([]byte, 0, min(res.ContentLength, 4<<20)+bytes.MinRead))
			_, err = body.ReadFrom(watchedReader{res.Body, dog})
			page = body.Bytes()
		}
		return sent, dog.cause(err)
	})
	return page, err
}

func journalPosition(after command.PointInTime) string {
	return fmt.Sprintf("%s-%d-%d-%s", after.Cluster, after.Epoch, after.Revision, after.Lineage)
}

// JournalBase downloads a snapshot file to serve as the starting point of a journal. It calls begin
// with a description of the snapshot, including its revision, and copies the file to the writer
// that begin returns. It blocks until the download is complete, and does not fail over after it has
// called begin.
func (c *Client) JournalBase(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error {
	r := getRequest("/v1/journal/base")
	if want.Earliest {
		r.query.Set("rev", "earliest")
	} else {
		r.query.SetNonZero("rev", want.Revision)
	}
	if want.After.Revision > 0 {
		r.query.Set("after", journalPosition(want.After))
	}
	return c.doLong(ctx, r, func(s server, res *http.Response) error {
		var base command.Base
		if err := json.Unmarshal([]byte(res.Header.Get("X-Holdfast-Base")), &base); err != nil {
			return foreignError(s, res, "no valid X-Holdfast-Base header")
		}
		_, err := io.Copy(begin(base), res.Body)
		return err
	})
}

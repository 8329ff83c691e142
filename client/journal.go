package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Journaled has the answer wait, up to the given time (0 is 5 s), until so many of the named journals (0 is all) have the
// write on disk. Meta.Journaled names those that have; Meta.AwaitTimeout tells when they were too few.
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

// Journals lists the journals as the leader sees them.
func (c *Client) Journals(ctx context.Context) ([]command.Journal, error) {
	return withoutMeta(call[[]command.Journal](ctx, c, getRequest("/v1/journals")))
}

const journalStatePath = "/v1/journal/state/"

// ForgetJournal takes a journal that runs no longer off the list. Its files stay.
func (c *Client) ForgetJournal(ctx context.Context, name string) error {
	_, err := c.delete(ctx, journalStatePath+name)
	return err
}

// Backup says how the cluster's own journal stands.
func (c *Client) Backup(ctx context.Context) (command.Backup, error) {
	return withoutMeta(call[command.Backup](ctx, c, getRequest("/v1/backup")))
}

// SetBackup has the cluster keep a journal of itself; nil ends that, and leaves the files.
func (c *Client) SetBackup(ctx context.Context, s *command.BackupSettings) error {
	r := request{method: http.MethodDelete, path: "/v1/backup", write: true}
	if s != nil {
		r.method = http.MethodPut
		sent := *s
		sent.Updated = time.Time{} // the cluster sets it, and released versions reject it
		r.body, _ = json.Marshal(sent)
	}
	_, err := c.doMeta(ctx, r, new(bool))
	return err
}

// AcknowledgeLosses ends the alert for the intervals that can no longer be restored, and returns them. name is that of a
// journal, "backup" or "history"; an empty name means all of them.
func (c *Client) AcknowledgeLosses(ctx context.Context, name string) ([]command.Loss, error) {
	return withoutMeta(call[[]command.Loss](ctx, c, request{method: http.MethodDelete, path: "/v1/backup/losses/" + name, write: true}))
}

// AckJournal tells the cluster what a journal has on disk. It returns the revision that writers wait for: as soon as the
// journal lacks it, else after a second.
func (c *Client) AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error) {
	r := request{method: http.MethodPut, path: journalStatePath + name} // it may be repeated
	res, _, err := callJSON[struct{ Wanted uint64 }](ctx, c, r, ack)
	return res.Wanted, err
}

// JournalChanges returns the next revisions after a moment in the form that journals keep; none after a second without any.
// With command.ErrCompacted the cluster does not go on from that moment.
func (c *Client) JournalChanges(ctx context.Context, after command.Moment) (page []byte, err error) {
	r := request{method: http.MethodGet, path: "/v1/journal/changes", query: param(
		"after", fmt.Sprintf("%s-%d-%d-%s", after.Cluster, after.Epoch, after.Revision, after.Lineage),
	)}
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

// JournalBase writes an archive to what begin returns, which it tells of which moment that is.
func (c *Client) JournalBase(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error {
	r := getRequest("/v1/journal/base")
	if want.Earliest {
		r.query.Set("rev", "earliest")
	} else {
		r.query.SetNonZero("rev", want.Revision)
	}
	return c.doLong(ctx, r, func(s server, res *http.Response) error {
		var base command.Base
		if err := json.Unmarshal([]byte(res.Header.Get("X-Holdfast-Base")), &base); err != nil {
			return foreignError(s, res, "no base")
		}
		_, err := io.Copy(begin(base), res.Body)
		return err
	})
}

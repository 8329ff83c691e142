package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

// The values of the Accept header. A node that knows the compact encoding uses it for records and
// changes, and JSON for everything else.
const (
	acceptResponse = compact.ContentType + ", application/json"
	acceptExport   = compact.ExportType + ", application/json"
	acceptJSON     = "application/json"
	acceptStream   = compact.StreamType + ", text/event-stream, application/json"
)

// exactText tells decode that the response body must equal this text.
type exactText string

// plainText receives a response body without decoding.
type plainText string

// decode decodes a response body into v. The body is JSON unless v is a *plainText, an exactText,
// or nil, which requires an empty body. An error means that the body does not have the form that a
// node sends.
func decode(info responseInfo, body []byte, v any) error {
	if info.compact {
		return decodeCompact(body, v)
	}
	switch v := v.(type) {
	case nil:
		if len(body) > 0 {
			return fmt.Errorf("got %.40q, expected an empty body", body)
		}
		return nil
	case *bool:
		if string(body) == "true" {
			*v = true
			return nil
		}
	case *plainText:
		*v = plainText(body)
		return nil
	case exactText:
		if string(bytes.TrimSpace(body)) != string(v) {
			return fmt.Errorf("got %.40q, expected %q", body, v)
		}
		return nil
	}
	err := json.Unmarshal(body, v)
	into := reflect.ValueOf(v).Elem()
	if err == nil && into.Kind() == reflect.Struct && into.IsZero() && !info.meta.fromNode() {
		err = errors.New("no known JSON field")
	}
	if err != nil {
		into.SetZero() // Leave v clean for the next server's response.
		return fmt.Errorf("%.40q: %w", body, err)
	}
	return nil
}

// decodeCompact is like decode, for a body in the compact encoding.
func decodeCompact(body []byte, v any) (err error) {
	switch v := v.(type) {
	case *recordList:
		*v, err = compact.Records(body)
	case *[]string:
		*v, err = compact.Names(body)
	case *txnResponse:
		v.records, err = compact.Records(body)
	case *changeList:
		var changes []compact.Change
		changes, err = compact.Changes(body)
		*v = make(changeList, len(changes))
		for i := range changes {
			(*v)[i] = changeOf(&changes[i])
		}
	default:
		err = errors.New("expected JSON")
	}
	return err
}

func changeOf(c *compact.Change) Change {
	return Change{Index: c.Revision, Op: Op(c.Op), Record: c.Record, Prev: c.Prev, Time: c.Time, Author: command.DecodeAuthor(c.Author)}
}

// entry is the JSON form of a command.Record.
type entry struct {
	LockIndex   uint64
	Key         string
	Flags       uint64
	Value       []byte
	CreateIndex uint64
	ModifyIndex uint64
	Session     string
	TTL         duration
	Expires     time.Time
}

// duration is a time.Duration that is a string in JSON.
type duration time.Duration

func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = duration(parsed)
	return err
}

func (e entry) record() command.Record {
	return command.Record{
		Key: e.Key, Value: e.Value, Flags: e.Flags,
		LockIndex: e.LockIndex, Session: e.Session,
		CreateRevision: e.CreateIndex, ModifyRevision: e.ModifyIndex,
		TTL: time.Duration(e.TTL), Expires: e.Expires,
	}
}

// recordList receives a list of records in either encoding.
type recordList []command.Record

func (l *recordList) UnmarshalJSON(b []byte) error {
	var entries []entry
	err := json.Unmarshal(b, &entries)
	*l = make(recordList, len(entries))
	for i, e := range entries {
		(*l)[i] = e.record()
	}
	return err
}

// wireChange is the JSON form of a Change.
type wireChange struct {
	Index uint64
	Op    Op
	KV    entry
	Prev  *entry
	Time  time.Time

	Author *command.Author
}

func (w *wireChange) change() Change {
	c := Change{Index: w.Index, Op: w.Op, Record: w.KV.record(), Time: w.Time, Author: w.Author}
	if w.Prev != nil {
		c.Prev = new(w.Prev.record())
	}
	return c
}

// changeList receives a list of changes in either encoding.
type changeList []Change

func (l *changeList) UnmarshalJSON(b []byte) error {
	var wire []wireChange
	err := json.Unmarshal(b, &wire)
	*l = make(changeList, len(wire))
	for i := range wire {
		(*l)[i] = wire[i].change()
	}
	return err
}

// txnResponse receives the response to a transaction. JSON fills the exported fields.
type txnResponse struct {
	Results []struct{ KV entry }
	Errors  []TxnError
	records []command.Record
}

func (r *txnResponse) result() TxnResult {
	res := TxnResult{OK: len(r.Errors) == 0, Errors: r.Errors}
	if len(r.records) > 0 {
		res.Records = r.records
	}
	for _, e := range r.Results {
		res.Records = append(res.Records, e.KV.record())
	}
	return res
}

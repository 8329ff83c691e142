package http

import (
	"cmp"
	nethttp "net/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
)

// ChangeSettings passes the current state to the function change, proposes the command that it returns, and
// returns the revision of the write. It makes another attempt if a concurrent write has invalidated the
// command. If the function returns a nil command, ChangeSettings writes nothing and returns 0.
func (x *Exchange) ChangeSettings(store guard.Store, attempts int, change func(v command.View) (*command.SettingsChange, error)) (uint64, error) {
	for range attempts {
		var c *command.SettingsChange
		info, err := store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (err error) {
			c, err = change(v)
			return err
		})
		if err != nil {
			return 0, err
		}
		if c == nil { // An earlier request may have made the change, and timed out in its wait.
			w, err := x.ParseWaits()
			if err == nil {
				x.AwaitInHeaders(w, info.Revision)
			}
			return 0, err
		}
		x.Store = store
		if res, err := x.Propose(c); err != nil || res.OK {
			return res.Revision, err
		}
	}
	return 0, command.ErrBusy.With("the change kept conflicting with concurrent changes to tokens and policies")
}

// CheckCAS implements check-and-set for an ACL object or a setting. The argument is its current modify
// index. CheckCAS returns a conflict error if the request has a cas parameter with a different
// value.
func (x *Exchange) CheckCAS(at uint64) error {
	index, err := x.Query.Number(ParamCAS)
	if err == nil && x.Query.Has(ParamCAS) && index != at {
		err = ErrChanged()
	}
	return err
}

// CheckSettingCAS applies CheckCAS to the named setting, whose modify index is 0 while it is empty. If
// the request has a cas parameter, it returns the revision that the state machine must still find.
func (x *Exchange) CheckSettingCAS(name string) (revision uint64, err error) {
	if !x.Query.Has(ParamCAS) {
		return 0, nil
	}
	_, err = x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (err error) {
		var value []byte
		if value, revision, err = v.Setting(name); err != nil {
			return err
		}
		if len(value) == 0 {
			return x.CheckCAS(0)
		}
		return x.CheckCAS(revision)
	})
	return revision, err
}

// PutSetting writes a setting and responds with true. revision is the result of CheckSettingCAS.
func (x *Exchange) PutSetting(name string, value []byte, revision uint64) error {
	c, err := x.idempotent(&command.SettingPut{Name: name, Value: value, CAS: x.Query.Has(ParamCAS), Index: revision})
	if err != nil {
		return err
	}
	if res, err := x.Propose(c); err != nil || !res.OK {
		return cmp.Or(err, ErrChanged())
	}
	x.out = append(x.out[:0], "true"...)
	return x.replyJSON(nethttp.StatusOK)
}

func (x *Exchange) DecodeSetting(what string, decode func([]byte, any) error, into any) error {
	body, err := x.ReadBody(MaxSettingBody, what+" is too large", "shorten it")
	if err != nil {
		return err
	}
	if err := decode(body, into); err != nil {
		return BadRequest(what + " decoding failed: " + err.Error())
	}
	return nil
}

// CodeChanged is the error code of a conflict with the current state.
const CodeChanged = "changed"

// ErrChanged returns the error for a failed check-and-set.
func ErrChanged() error {
	return &Problem{
		Status: nethttp.StatusConflict,
		Code:   CodeChanged,
		Text:   "The object was modified after the given index",
		Hint:   "read it again and retry the change",
	}
}

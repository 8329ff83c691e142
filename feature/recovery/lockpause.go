package recovery

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// maxPauseAttempts is how often a change of the pause is tried if it conflicts with another.
const maxPauseAttempts = 5

// setLockPause serves POST /v1/operator/lock-pause. The leader starts the pause, because only it has the cluster time.
func setLockPause(x *http.Exchange) error {
	var body struct {
		Length   string
		Extend   bool
		Cause    string
		Withhold [][]byte
		Prefixes bool
	}
	if err := x.DecodeSetting("Lock pause", http.DecodeStrictly, &body); err != nil {
		return err
	}

	length, err := time.ParseDuration(body.Length)
	if body.Length == "indefinite" {
		length = command.IndefinitePause
	} else if err != nil || length < 0 || length > command.MaxLockPause {
		return http.BadRequest(fmt.Sprintf("Invalid Length: must be indefinite or a duration of at most %v", command.MaxLockPause)).
			Advise(`send {"Length": "10m"}, or {"Length": "0s"} to end the pause`)
	}
	if len(body.Withhold) > 0 && !body.Extend {
		return http.BadRequest("Invalid Withhold: it only applies to an extension").Advise(`add "Extend": true`)
	}
	if (body.Cause != "" && !body.Extend) || len(body.Cause) > command.MaxKey {
		return http.BadRequest("Invalid Cause: it only applies to an extension, and cannot be longer than a key").Advise(`add "Extend": true, or shorten it`)
	}

	return changeLockPause(x, func(v command.View, p *command.LockPause) error {
		length, withhold := length, body.Withhold
		if body.Cause != "" {
			if p.Cause == body.Cause {
				length, withhold = 0, nil
			}
			p.Cause = body.Cause
		}

		p.Provisional = false
		if body.Extend {
			p.Extension = max(p.Extension, length)
		} else {
			p.Length, p.Until, p.Extension = length, 0, 0
		}
		for _, key := range withhold {
			if body.Prefixes {
				p.WithholdPrefix(string(key))
			} else {
				p.Withhold(string(key))
			}
		}

		if length == 0 && !body.Extend {
			p.Keys, p.Unknown, p.Unreached = nil, false, 0
		}
		return nil
	})
}

// dismissFenced serves DELETE /v1/operator/fenced/NAME.
func dismissFenced(x *http.Exchange) error {
	return changeLockPause(x, func(_ command.View, p *command.LockPause) error {
		p.SettleFenced(strings.TrimPrefix(x.PathArg(), command.FormerNode))
		return nil
	})
}

// changeLockPause commits a change of the pause's record, and responds.
func changeLockPause(x *http.Exchange, change func(command.View, *command.LockPause) error) error {
	put := &command.SettingPut{Name: command.SettingLockPause, CAS: true}
	plan := func(v command.View) error {
		p, revision, err := command.ReadLockPause(v)
		if err == nil {
			err = change(v, &p)
		}
		put.Value, put.Index = bytesutil.MustJSON(p), revision
		return err
	}
	for range maxPauseAttempts { // the leader changes the pause too
		if _, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, plan); err != nil {
			return err
		}
		if res, err := x.Propose(put); err != nil || res.OK {
			return x.ReplyOrFail(true, err)
		}
	}
	return command.ErrBusy.With("the pause was changed concurrently, and nothing was written")
}

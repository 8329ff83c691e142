package http

import (
	"github.com/holdfast-db/holdfast/command"
)

// tlsSetting says whether the nodes of the cluster need TLS. Nodes is "required", "optional", or "undecided": then
// TLS is required once all members have it.
type tlsSetting struct{ Nodes string }

const tlsUndecided = "undecided"

func (s *Server) getTLS(x *exchange) {
	opts, err := x.readOptions()
	if err != nil {
		x.fail(err)
		return
	}
	setting := tlsSetting{tlsUndecided}
	info, err := x.store.Read(x.r.Context(), opts, func(v command.View) error {
		value, at, err := v.Setting(command.SettingTLS)
		if err == nil && at > 0 && len(value) > 0 && string(value) != command.TLSMoving {
			setting.Nodes = string(value)
		}
		return err
	})
	if err != nil {
		x.failRead(&info, err)
		return
	}
	x.replyValue(&setting)
}

func (s *Server) putTLS(x *exchange) {
	body, err := x.readBody(largestSetting, func(sizes string) error {
		return tooLarge("TLS setting is too large ("+sizes+")", `send {"Nodes": "required"}`)
	})
	if err != nil {
		x.fail(err)
		return
	}
	var setting tlsSetting
	if err := decode(body, &setting); err != nil {
		x.fail(badRequest("TLS setting decoding failed: " + err.Error()))
		return
	}
	if setting.Nodes != command.TLSRequired && setting.Nodes != command.TLSOptional {
		x.fail(badRequest(`Nodes is neither "required" nor "optional"`))
		return
	}
	x.proposeAndReply(&command.SettingPut{Name: command.SettingTLS, Value: []byte(setting.Nodes)}, "")
}

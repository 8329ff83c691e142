package http

import (
	"github.com/holdfast-db/holdfast/command"
)

// tlsSetting says whether connections between nodes must use TLS. Nodes is "required", "optional"
// or "undecided". An undecided cluster starts to require TLS once all members support it.
type tlsSetting struct{ Nodes string }

const tlsUndecided = "undecided"

func readTLS(v command.View) (tlsSetting, error) {
	value, at, err := v.Setting(command.SettingTLS)
	if err != nil || at == 0 || len(value) == 0 || string(value) == command.TLSMoving {
		return tlsSetting{tlsUndecided}, err
	}
	return tlsSetting{string(value)}, nil
}

func (s *Server) putTLS(x *exchange) error {
	body, err := x.readBody(maxSettingBody, "TLS setting is too large", `send {"Nodes": "required"}`)
	if err != nil {
		return err
	}
	var setting tlsSetting
	if err := decode(body, &setting); err != nil {
		return badRequest("TLS setting decoding failed: " + err.Error())
	}
	if setting.Nodes != command.TLSRequired && setting.Nodes != command.TLSOptional {
		return badRequest(`Nodes must be "required" or "optional"`)
	}
	return x.proposeAndReply(&command.SettingPut{Name: command.SettingTLS, Value: []byte(setting.Nodes)}, "")
}

package http

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// getSafeguards serves GET /v1/operator/safeguards.
func getSafeguards(v command.View) (command.Safeguards, error) { return command.ReadSafeguards(v) }

// putSafeguards serves PUT /v1/operator/safeguards.
func (s *Server) putSafeguards(x *Exchange) error {
	var wanted struct{ Enforced *bool }
	if err := x.DecodeSetting("Safeguards", DecodeStrictly, &wanted); err != nil {
		return err
	}
	if wanted.Enforced == nil {
		return BadRequest("Enforced must be true or false")
	}
	setting := command.Safeguards{Enforced: *wanted.Enforced}
	return x.ProposeAndReply(&command.SettingPut{Name: command.SettingSafeguards, Value: bytesutil.MustJSON(setting)}, "")
}

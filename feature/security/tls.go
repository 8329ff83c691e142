package security

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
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

func (s *Service) putTLS(x *http.Exchange) error {
	body, err := x.ReadBody(http.MaxSettingBody, "TLS setting is too large", `send {"Nodes": "required"}`)
	if err != nil {
		return err
	}
	var setting tlsSetting
	if err := http.Decode(body, &setting); err != nil {
		return http.BadRequest("TLS setting decoding failed: " + err.Error())
	}
	if setting.Nodes != command.TLSRequired && setting.Nodes != command.TLSOptional {
		return http.BadRequest(`Nodes must be "required" or "optional"`)
	}
	if setting.Nodes == command.TLSRequired {
		if err := s.checkVotersUseTLS(x); err != nil {
			return err
		}
	}
	if err := x.Review(func(p *command.Plan) error { return s.tlsEffects(x, p, setting) }); err != nil {
		return err
	}
	return x.ProposeAndReply(&command.SettingPut{Name: command.SettingTLS, Value: []byte(setting.Nodes)}, "")
}

// checkVotersUseTLS fails if a voter runs without TLS. A requirement would split the voters, or the leader would lift it.
func (s *Service) checkVotersUseTLS(x *http.Exchange) error {
	sites, _, err := s.cfg.Node.Sites(x.Context())
	var plain []string
	for _, site := range sites {
		for _, m := range site.Servers {
			if m.Voter && m.TLS == command.TLSUnused {
				plain = append(plain, m.Name)
			}
		}
	}
	if len(plain) == 0 {
		return err
	}
	return http.BadRequest("TLS cannot be required while a voter runs without it: " + strings.Join(plain, ", ")).
		Advise("restart every voter with --tls first")
}

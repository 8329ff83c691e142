package http

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// This file describes the security feature to the tests of this package, which cannot import it.

const (
	bootstrapPath    = "/v1/acl/bootstrap"
	loginPath        = "/v1/acl/login"
	logoutPath       = "/v1/acl/logout"
	lockoutsPath     = "/v1/operator/lockouts"
	joinTokensPath   = "/v1/operator/join-tokens"
	readmissionsPath = "/v1/operator/readmissions"
	orphanLife       = 24 * time.Hour
)

type tokenReply struct {
	AccessorID, SecretID, Description, Root string
	Policies, Roles                         []struct{ ID, Name string }
	Sites, Addresses, Warnings              []string
	PerSite                                 bool
	ExpirationTime                          *time.Time
	CreateTime                              time.Time
	CreateIndex, ModifyIndex                uint64
}

type policyReply struct {
	ID, Name, Rules          string
	Hash                     []byte
	Warnings                 []string
	CreateIndex, ModifyIndex uint64
}

type roleReply struct {
	ID, Name          string
	Policies          []struct{ ID, Name string }
	ServiceIdentities json.RawMessage
}

type bindingReply struct{ ID, AuthMethod, Selector, BindType, BindName string }

type securityService interface {
	ServeLogin(context.Context, provenance.Login) (json.RawMessage, error)
	ReportUses(context.Context) error
	SweepLogins(ctx context.Context, now time.Time) error
	SweepSessions(ctx context.Context, since map[string]time.Time, now time.Time) map[string]time.Time
}

// SecurityLink connects a server under test with its security feature. It follows later changes of the server.
type SecurityLink struct{ Server *Server }

func (l SecurityLink) Attach(service securityService) {
	l.Server.stopping = context.WithValue(l.Server.stopping, SecurityLink{}, service)
}

func (s *Server) security() securityService {
	return s.stopping.Value(SecurityLink{}).(securityService)
}

func (l SecurityLink) Log() hclog.Logger { return l.Server.log }

func (l SecurityLink) Login(ctx context.Context, login provenance.Login) (json.RawMessage, error) {
	return l.Server.security().ServeLogin(ctx, login)
}

func (l SecurityLink) Edges(ctx context.Context, sites string) (command.Edges, error) {
	return l.Server.cfg.Edges.Edges(ctx, sites)
}

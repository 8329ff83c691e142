//go:build linux

package sim

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

var _ fault.Secrets = (*Cluster)(nil)

func secretAfter(rotations int) string {
	return fmt.Sprintf("the secret of a simulated cluster after %d rotations", rotations)
}

// enroll gives a node of the home site a secret file, and any other node a join token.
func (c *Cluster) enroll(m *member) error {
	m.cfg.TLS = agent.TLS{Mode: agent.TLSAuto}
	if m.Site == home {
		m.cfg.TLS.SecretFile = filepath.Join(c.dir, m.Name+".secret")
		return c.SetSecrets(m.Name, secretAfter(0))
	}
	cas, err := pki.ParseSecrets([]byte(secretAfter(0)))
	if err == nil {
		m.cfg.TLS.JoinToken, err = cas.NewToken(m.cfg.Role, m.Site, time.Now().Add(time.Hour))
	}
	return err
}

// HasSecretFiles implements fault.Secrets.
func (c *Cluster) HasSecretFiles() bool { return c.enrolled }

// NewSecret implements fault.Secrets.
func (c *Cluster) NewSecret() (old, next string) {
	c.rotations++
	return secretAfter(c.rotations - 1), secretAfter(c.rotations)
}

// SetSecrets implements fault.Secrets.
func (c *Cluster) SetSecrets(name string, secrets ...string) error {
	path := c.member(name).cfg.TLS.SecretFile
	if err := os.WriteFile(path+".new", []byte(strings.Join(secrets, "\n")), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// DoctorReports implements fault.Secrets.
func (c *Cluster) DoctorReports(ctx context.Context, code string) bool {
	return slices.ContainsFunc(c.members, func(m *member) bool {
		if !m.Voter {
			return false
		}
		var all command.Conditions
		body, err := c.do(ctx, m, "GET", "/v1/conditions", nil)
		if err != nil || json.Unmarshal(body, &all) != nil {
			return false
		}
		return slices.ContainsFunc(all.Conditions, func(found command.Condition) bool { return found.Code == code })
	})
}

// Admits implements fault.Secrets.
func (c *Cluster) Admits(ctx context.Context, name, secret string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	m := c.member(name)
	thief := pki.New(pki.Config{ID: "thief", Name: "thief", Site: m.Site, Role: command.RoleEdge, Secret: secret, Log: hclog.NewNullLogger()})
	if thief.Begin(ctx) != nil {
		return false
	}
	raw, err := c.clients.Dial(ctx, m.cfg.AdvertiseRaft)
	if err != nil {
		return false
	}
	defer raw.Close()
	conf := thief.ForPeers()
	conf.VerifyConnection = nil
	conn := tls.Client(raw, conf)
	if conn.HandshakeContext(ctx) != nil {
		return false
	}
	// A node that rejects the certificate sends an alert. Otherwise it waits for a greeting.
	_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	_, err = conn.Read(make([]byte, 1))
	return errors.Is(err, os.ErrDeadlineExceeded)
}

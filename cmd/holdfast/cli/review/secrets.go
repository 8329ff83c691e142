package review

import (
	"bytes"
	"context"
	"regexp"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const (
	// minToken is the length from which a token's secret cannot be part of a value by chance.
	minToken = 16
	// maxSecretFile is the size of the largest value that is searched for other secrets.
	maxSecretFile = 8 << 10
	// maxCandidates limits the secrets of each form that one command asks about. Deriving a CA is slow on purpose.
	maxCandidates = 100
)

// secretForms matches the secrets that Holdfast generates. An application's own secrets may match too, so the cluster
// decides about each match. public derives the fingerprint, public key or hash that is sent instead of the secret.
var secretForms = [...]struct {
	*regexp.Regexp
	public func(secret string) string
}{
	{regexp.MustCompile(`(?m)^[\w-]{42}[AEIMQUYcgkosw048]\r?$`), pki.FingerprintOfSecret},
	{regexp.MustCompile(`AGE-SECRET-KEY-[\w-]+`), journal.PublicKeyOf},
	{regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`), acl.Hash},
}

// Secrets finds the cluster's credentials in the files that a command stores as keys. It sends no secret to the cluster.
type Secrets struct {
	Client *client.Client

	plan       command.Plan
	candidates []command.BulkSecret
	counts     [len(secretForms)]int
}

// Add examines the new value of a key, which replaces old.
func (s *Secrets) Add(ctx context.Context, key string, value, old []byte) {
	token, _ := s.Client.Secret(ctx) // The write reports a failed login.
	if len(token) >= minToken && bytes.Contains(value, []byte(token)) && !bytes.Contains(old, []byte(token)) {
		s.plan.Note(command.EffectExpose, "values contain this command's own token", key)
		return
	}
	for i := 0; i < len(secretForms) && len(value) <= maxSecretFile; i++ {
		for _, word := range secretForms[i].FindAll(value, maxCandidates-s.counts[i]) {
			if !bytes.Contains(old, word) {
				s.counts[i]++
				s.candidates = append(s.candidates, command.BulkSecret{Key: key, Public: secretForms[i].public(string(bytes.TrimSpace(word)))})
			}
		}
	}
}

// Effects returns the effects of storing the values, whose keys begin with prefix.
func (s *Secrets) Effects(ctx context.Context, prefix string) command.Plan {
	if len(s.candidates) > 0 {
		found, _ := s.Client.PlanKeys(ctx, command.BulkChange{Prefix: prefix, Secrets: s.candidates}) // An error is no evidence.
		s.plan.Add(found.Effects...)
	}
	return s.plan
}

package security

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// loginIndex is an acl.Records in which every workload has the same number of tokens.
type loginIndex struct {
	acl.Records
	tokens, scans int
}

func (i *loginIndex) Settings(_, _ string, fn func(command.Setting) bool) error {
	i.scans++
	for range i.tokens {
		fn(command.Setting{})
	}
	return nil
}

func TestWorkloadLimit_CountsOnlyWhenTheLimitMayBeReached(t *testing.T) {
	var limit workloadLimit
	index, token := &loginIndex{tokens: maxWorkloadTokens - 100}, &acl.Token{AuthMethod: "k8s", Workload: "a"}
	for limit.admit(index, 1, token) == nil && index.tokens <= maxWorkloadTokens {
		index.tokens++
	}
	if index.tokens != maxWorkloadTokens || index.scans != 2 {
		t.Errorf("the workload got %d tokens, which were counted %d times", index.tokens, index.scans)
	}
	index.tokens = 0
	if limit.admit(index, 1, token) != nil {
		t.Error("a login is rejected after the tokens were deleted")
	}
	index.tokens = maxWorkloadTokens
	if limit.admit(index, 2, token) == nil {
		t.Error("the logins at another leader do not count")
	}
}

package journal

import (
	"fmt"
	"net/url"
	"testing"
)

// This test only checks which provider is chosen. It never requests credentials from one.
func TestProviderOf_UsesHostRoleOnlyOnRequest(t *testing.T) {
	const role, profile, usual, refused = "*credentials.IAM", "*journal.awsProfile", "*credentials.Chain", "<nil>"
	for query, want := range map[string]string{
		"": usual, "iam": role, "iam=true": role, "iam=false": usual, "iam=0": usual, "iam=false&profile=p": profile,
		"iam=no": refused, "iam&profile=p": refused,
	} {
		q, _ := url.ParseQuery(query)
		if p, err := providerOf(q, newAWSProfile(q.Get("profile"))); fmt.Sprintf("%T", p) != want || (err != nil) != (want == refused) {
			t.Errorf("%q: %T, %v; want %s", query, p, err, want)
		}
	}
}

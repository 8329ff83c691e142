package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync/atomic"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// credentialSource wraps a bucket's provider, and reports the errors of its profile, which a credentials.Chain discards.
type credentialSource struct {
	credentials.Provider
	profile      *awsProfile
	whyAnonymous atomic.Pointer[string] // nil if requests are signed
}

// RetrieveWithCredContext implements credentials.Provider.
func (s *credentialSource) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	s.profile.err = nil
	v, err := s.Provider.RetrieveWithCredContext(cc)
	switch {
	case errors.Is(s.profile.err, errKilled):
		return v, s.profile.err
	case err != nil:
		return v, err
	case v.AccessKeyID == "" || v.SecretAccessKey == "":
		s.whyAnonymous.Store(new(s.explainMissingKey()))
	default:
		s.whyAnonymous.Store(nil)
	}
	return v, nil
}

// explainMissingKey explains why the latest retrieval has found no access key.
func (s *credentialSource) explainMissingKey() string {
	switch err := s.profile.err; {
	case s.profile.Profile == "" && (os.Getenv("AWS_ACCESS_KEY_ID") == "") != (os.Getenv("AWS_SECRET_ACCESS_KEY") == ""):
		return "only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set"
	case errors.Is(err, fs.ErrNotExist) && s.profile.process() == "":
		return "AWS_ACCESS_KEY_ID is not set and there is no AWS credentials file; to use the host's role, add ?iam to the location"
	case err != nil:
		return fmt.Sprintf("the AWS profile cannot be used: %v", err)
	}
	return "the AWS profile has no access key; role_arn is not supported, so use credential_process for such a profile"
}

// explainHang adds the credential_process that s is waiting for, if any, to the description of a hang.
func explainHang(s Store, hang error) error {
	b, ok := s.(*bucket)
	if !ok {
		return hang
	}
	if program := b.source.profile.running.Load(); program != nil {
		return fmt.Errorf("%w, because credential_process %s is still running", hang, *program)
	}
	return hang
}

package journal

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// awsProfile provides the credentials of a profile in the AWS files. It runs a credential_process itself,
// because minio-go rejects a command without arguments, does not understand quotes, and sets no time limit.
type awsProfile struct {
	credentials.FileAWSCredentials
	longLived bool                   // the process has printed credentials without an Expiration
	err       error                  // of the latest retrieval
	running   atomic.Pointer[string] // the name of the process, while it runs
}

func newAWSProfile(name string) *awsProfile {
	return &awsProfile{Profile: name}
}

// IsExpired implements credentials.Provider.
func (p *awsProfile) IsExpired() bool { return !p.longLived && p.FileAWSCredentials.IsExpired() }

// Retrieve implements credentials.Provider.
func (p *awsProfile) Retrieve() (credentials.Value, error) { return p.RetrieveWithCredContext(nil) }

// RetrieveWithCredContext implements credentials.Provider.
func (p *awsProfile) RetrieveWithCredContext(cc *credentials.CredContext) (_ credentials.Value, err error) {
	defer func() { p.err = err }()
	p.longLived = false
	words := splitCommand(p.process())
	if len(words) == 0 {
		return p.FileAWSCredentials.RetrieveWithCredContext(cc)
	}
	ctx := context.Background()
	if cc != nil && cc.Context != nil {
		ctx = cc.Context
	}
	p.running.Store(&words[0])
	defer p.running.Store(nil)
	out, err := runProcess(ctx, words)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("credential_process %s: %w", words[0], err)
	}
	var printed struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	if json.Unmarshal(out, &printed) != nil || printed.AccessKeyID == "" || printed.SecretAccessKey == "" {
		return credentials.Value{}, errors.New("credential_process " + words[0] + " did not print credentials as JSON")
	}
	p.longLived = printed.Expiration.IsZero()
	p.SetExpiration(printed.Expiration, credentials.DefaultExpiryWindow)
	return credentials.Value{
		AccessKeyID: printed.AccessKeyID, SecretAccessKey: printed.SecretAccessKey, SessionToken: printed.SessionToken,
		Expiration: printed.Expiration, SignerType: credentials.SignatureV4,
	}, nil
}

// precedingSettings are exactly those with which minio-go ignores a credential_process. With any other, it would run the process itself.
var precedingSettings = []string{
	"aws_access_key_id", "aws_secret_access_key", "sso_role_name", "sso_session", "sso_start_url", "sso_account_id", "sso_region",
}

// process returns the profile's credential_process, or "" if it has none or another source takes precedence.
func (p *awsProfile) process() string {
	settings := profileSettings(p.Profile)
	for _, key := range precedingSettings {
		if settings[key] != "" {
			return ""
		}
	}
	return settings["credential_process"]
}

// trustBundle adds the CA certificates that AWS_CA_BUNDLE or the profile's ca_bundle names to those of the host.
func trustBundle(config *tls.Config, profile string) error {
	path := cmp.Or(os.Getenv("AWS_CA_BUNDLE"), profileSettings(profile)["ca_bundle"])
	if path == "" {
		return nil
	}
	bundle, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	system, _ := x509.SystemCertPool()
	config.RootCAs = cmp.Or(config.RootCAs, system, x509.NewCertPool())
	if !config.RootCAs.AppendCertsFromPEM(bundle) {
		return fmt.Errorf("%s contains no certificate in PEM format", path)
	}
	return nil
}

// profileSettings returns the settings of a profile in the AWS files.
func profileSettings(profile string) map[string]string {
	name, settings := cmp.Or(profile, os.Getenv("AWS_PROFILE"), "default"), map[string]string{}
	configSections := []string{"profile " + name}
	if name == "default" {
		configSections = []string{name, "profile " + name}
	}
	for _, source := range []struct {
		path     string
		sections []string
	}{
		{awsFile("AWS_CONFIG_FILE", "config"), configSections},
		{awsFile("AWS_SHARED_CREDENTIALS_FILE", "credentials"), []string{name}},
	} {
		file, err := ini.LoadSources(ini.LoadOptions{PreserveSurroundedQuote: true}, source.path)
		if err != nil {
			continue // minio-go reports a file that matters.
		}
		for _, section := range source.sections {
			maps.Copy(settings, file.Section(section).KeysHash())
		}
	}
	return settings
}

// awsFile returns the path that a variable names, or else that of a file in ~/.aws. It is "" without either.
func awsFile(variable, name string) string {
	if home, err := os.UserHomeDir(); err == nil {
		return cmp.Or(os.Getenv(variable), filepath.Join(home, ".aws", name))
	}
	return os.Getenv(variable)
}

var (
	quotedText  = regexp.MustCompile(`"([^"]*)"|'([^']*)'`)
	commandWord = regexp.MustCompile(`(?:` + quotedText.String() + `|\S)+`)
)

// splitCommand splits line at the spaces that are not within quotes, and removes the quotes.
func splitCommand(line string) []string {
	words := commandWord.FindAllString(line, -1)
	for i, word := range words {
		words[i] = quotedText.ReplaceAllString(word, "$1$2")
	}
	return words
}

package journal

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// retryTimeout is how long a request to an object store is retried after transient errors.
const retryTimeout = 20 * time.Second

// retry calls request until it succeeds, fails permanently, or retryTimeout has passed.
func (b *bucket) retry(ctx context.Context, doing activity, request func(*minio.Client) error) error {
	_ = step(ctx, doing)
	began, backoff := time.Now(), retry.Backoff{Min: 200 * time.Millisecond, Max: 3 * time.Second}
	for {
		if err := b.call(request); err == nil || !b.transient(err) || time.Since(began) > retryTimeout || !backoff.Wait(ctx) {
			return err
		}
	}
}

// transient reports whether a request may succeed if it is repeated. A network error counts as
// transient only if the server has accepted a connection before. Otherwise the cause is more likely
// a wrong address than an outage.
func (b *bucket) transient(err error) bool {
	if status := minio.ToErrorResponse(err).StatusCode; status != 0 {
		return (status >= 500 && status != http.StatusNotImplemented) || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return b.reached.Load() && !untrusted
}

// wrapError adds the operation and the location to err. It returns nil if err is nil. If the store may
// have rejected the credentials, the next request fetches them again, so that a rotation needs no restart.
func (b *bucket) wrapError(what string, err error) error {
	if err == nil {
		return nil
	}
	if ofURL, ok := errors.AsType[*url.Error](err); ok {
		err = ofURL.Err // omit the object's name, so that a recurring error has the same text
	}
	switch response := minio.ToErrorResponse(err); {
	case errors.As(err, new(*tls.CertificateVerificationError)) && b.bundleErr != nil:
		err = fmt.Errorf("%w (the CA bundle cannot be used: %v)", err, b.bundleErr)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		err = fmt.Errorf("%w (AWS_CA_BUNDLE must name a file with the certificate of the store's CA)", err)
	case response.Code == minio.NoSuchKey:
		err = fs.ErrNotExist
	case response.StatusCode == http.StatusForbidden, response.StatusCode == http.StatusUnauthorized:
		if why := b.source.whyAnonymous.Load(); why != nil {
			err = fmt.Errorf("%w (the request was sent without credentials, because %s)", err, *why)
		}
		err = denied{err}
		b.credentials.Expire()
	case response.StatusCode == http.StatusBadRequest: // S3's status for an expired session token
		b.credentials.Expire()
	}
	return fmt.Errorf("%s %s: %w", what, b.location, err)
}

// denied is an error that matches fs.ErrPermission.
type denied struct{ error }

func (denied) Is(target error) bool { return target == fs.ErrPermission }

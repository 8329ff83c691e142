package journal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// stallTimeout is how long a connection to an object store may go without transferring any data.
const stallTimeout = time.Minute

// bucket is a Store for a key prefix in an S3-compatible object store.
type bucket struct {
	client                 atomic.Pointer[regionalClient]
	newClient              func(region string) (*minio.Client, error)
	location, name, prefix string
	sending                sync.Map // the names of the files that Put is uploading
	credentials            *credentials.Credentials
	source                 credentialSource                 // of the credentials
	reached                atomic.Bool                      // a connection has been made
	written                atomic.Pointer[minio.ObjectInfo] // the object that was written last
	bundleErr              error                            // why the CA bundle is not in use
}

// locateBucket parses a location of the form
// s3://bucket/prefix?endpoint=URL&region=NAME&profile=NAME. Locations are stored and displayed, so
// the syntax deliberately cannot carry a secret.
func locateBucket(location string) (Store, error) {
	const credentialsHint = "credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the profile that ?profile= names"
	u, err := url.Parse(location)
	if err != nil || u.User != nil || u.Fragment != "" {
		return nil, errors.New("the location must have the form s3://bucket/prefix; " + credentialsHint)
	}
	if err := s3utils.CheckValidBucketName(u.Host); err != nil || u.Port() != "" {
		return nil, errors.New("s3:// must be followed by a bucket name; to set the server, use ?endpoint=")
	}

	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, err
	}
	for name := range q {
		if !slices.Contains([]string{"endpoint", "region", "profile", "iam"}, name) {
			return nil, fmt.Errorf("unknown parameter %q: use endpoint, region, profile or iam; %s", name, credentialsHint)
		}
		if name != "iam" && q.Get(name) == "" { // the default would select another server or account
			return nil, fmt.Errorf("the %s parameter is empty", name)
		}
	}

	named := cmp.Or(q.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	endpoint, err := url.Parse(cmp.Or(named, "https://s3.amazonaws.com"))
	isHTTP := err == nil && (endpoint.Scheme == "http" || endpoint.Scheme == "https")
	if !isHTTP || endpoint.User != nil || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("the endpoint parameter must have the form https://host:port")
	}

	profile := newAWSProfile(q.Get("profile"))
	provider, err := providerOf(q, profile)
	if err != nil {
		return nil, err
	}

	secure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}

	b := &bucket{
		location: location, name: u.Host, prefix: strings.TrimPrefix(strings.Trim(u.Path, "/")+"/", "/"),
		source: credentialSource{Provider: provider, profile: profile},
	}
	b.credentials = credentials.New(&b.source)
	if secure {
		b.bundleErr = trustBundle(transport.TLSClientConfig, profile.Profile)
	}

	transport.DialContext = b.dial
	transport.MaxIdleConnsPerHost = aheadFiles // so that a readAhead reuses its connections
	b.newClient = func(region string) (*minio.Client, error) {
		c, err := minio.New(endpoint.Host, &minio.Options{Creds: b.credentials, Secure: secure, Transport: transport, MaxRetries: 3, Region: region})
		if err == nil {
			// minio-go replaces AWS host names with their dual-stack forms, which VPC endpoints do not serve.
			c.SetS3EnableDualstack(named == "" || strings.Contains(endpoint.Host, "dualstack"))
		}
		return c, err
	}
	if err := b.useRegion(cmp.Or(q.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))); err != nil {
		return nil, err
	}
	return b, nil
}

// providerOf returns the source of credentials that a location's query selects. The host's metadata
// service is used only if the query asks for it.
func providerOf(q url.Values, profile *awsProfile) (credentials.Provider, error) {
	iam, err := strconv.ParseBool(cmp.Or(q.Get("iam"), strconv.FormatBool(q.Has("iam"))))
	switch {
	case err != nil:
		return nil, errors.New("the iam parameter must be true or false")
	case iam && q.Has("profile"):
		return nil, errors.New("the iam and profile parameters cannot be combined: choose one source of credentials")
	case iam:
		return &credentials.IAM{}, nil
	case q.Has("profile"):
		return profile, nil
	}
	return &credentials.Chain{Providers: []credentials.Provider{&credentials.EnvAWS{}, profile}}, nil
}

func (b *bucket) dial(ctx context.Context, _, address string) (net.Conn, error) {
	c, err := netdial.Dial(ctx, address, 10*time.Second)
	if err != nil {
		return nil, err
	}
	b.reached.Store(true)
	return watchedConn{c}, nil
}

// watchedConn is a connection that fails after stallTimeout without progress. It does not limit the
// duration of a transfer that makes progress.
type watchedConn struct{ net.Conn }

func (c watchedConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Read(b)
}

func (c watchedConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Write(b)
}

func (b *bucket) String() string { return b.location }

// Put implements Store. After the upload it checks that the object exists and has the right size.
func (b *bucket) Put(ctx context.Context, name string, contents *io.SectionReader) error {
	ctx, wait := withTether(ctx)
	defer wait()
	b.sending.Store(name, true)
	defer b.sending.Delete(name)
	_ = step(ctx, writing)
	o := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true, Progress: meter{ctx, writing}}
	err := b.call(func(c *minio.Client) error {
		_, err := c.PutObject(ctx, b.name, b.prefix+name, io.NewSectionReader(contents, 0, contents.Size()), contents.Size(), o)
		return err
	})
	if err != nil {
		return b.wrapError("write to", err)
	}
	_ = step(ctx, writing)
	info, err := b.client.Load().StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	if err == nil {
		b.written.Store(&info)
	}
	if err == nil && info.Size != contents.Size() {
		err = errors.New("the stored object has the wrong size")
	}
	return b.wrapError("verify the upload to", err)
}

// Create implements creator. If the store does not support conditional writes, Create overwrites
// the object.
func (b *bucket) Create(ctx context.Context, name string, contents []byte) error {
	ctx, wait := withTether(ctx)
	defer wait()
	o := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true}
	o.SetMatchETagExcept("*")
	_ = step(ctx, writing)
	err := b.call(func(c *minio.Client) error {
		_, err := c.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(contents), int64(len(contents)), o)
		return err
	})
	switch minio.ToErrorResponse(err).StatusCode {
	case http.StatusPreconditionFailed, http.StatusConflict:
		return fs.ErrExist
	case http.StatusNotImplemented, http.StatusBadRequest:
		return putBytes(ctx, b, name, contents)
	}
	return b.wrapError("write to", err)
}

// Get implements Store.
func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, err := b.getFrom(ctx, name, 0)
	return body, err
}

// getFrom implements rangeGetter.
func (b *bucket) getFrom(ctx context.Context, name string, offset int64) (body io.ReadCloser, skipped int64, err error) {
	ctx, wait := withTether(ctx)
	defer wait()
	var o minio.GetObjectOptions
	if offset > 0 {
		_ = o.SetRange(offset, 0) // fails only for a negative range
	}
	var header http.Header
	err = b.retry(ctx, reading, func(c *minio.Client) (err error) {
		body, _, header, err = minio.Core{Client: c}.GetObject(ctx, b.name, b.prefix+name, o)
		return err
	})
	if strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
		skipped = offset
	}
	return metered(ctx, body), skipped, b.wrapError("read from", err)
}

// isMissing implements prober.
func (b *bucket) isMissing(ctx context.Context, name string) bool {
	ctx, wait := withTether(ctx)
	defer wait()
	_, err := b.client.Load().StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	return minio.ToErrorResponse(err).StatusCode == http.StatusNotFound
}

// List implements Store.
func (b *bucket) List(ctx context.Context) (all []Object, err error) {
	ctx, wait := withTether(ctx)
	defer wait()
	err = b.retry(ctx, listing, func(c *minio.Client) error {
		all = nil
		for o := range c.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix}) {
			if o.Err != nil {
				return o.Err
			}
			_ = step(ctx, listing)
			all = append(all, Object{strings.TrimPrefix(o.Key, b.prefix), o.Size})
		}
		return ctx.Err() // a cancelled listing ends without an error
	})
	return all, b.wrapError("list", err)
}

// Delete implements Store.
func (b *bucket) Delete(ctx context.Context, name string) error {
	ctx, wait := withTether(ctx)
	defer wait()
	return b.wrapError("delete from", b.retry(ctx, deleting, func(c *minio.Client) error {
		return c.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
	}))
}

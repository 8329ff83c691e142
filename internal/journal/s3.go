package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// stallLimit is how long an object store may move no byte.
const stallLimit = time.Minute

// bucket is a prefix in an object store as a Store.
type bucket struct {
	client                 *minio.Client
	location, name, prefix string
	sending                sync.Map // the names of the files that Put is uploading
}

// locateBucket reads s3://bucket/prefix?endpoint=URL&region=NAME&profile=NAME. The text is stored and shown, so it has no
// room for a secret.
func locateBucket(location string) (Store, error) {
	const credentialsHint = "credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the profile that ?profile= names"
	u, err := url.Parse(location)
	if err != nil || u.User != nil || u.Fragment != "" {
		return nil, errors.New("it is not s3://bucket/prefix; " + credentialsHint)
	}
	if err := s3utils.CheckValidBucketName(u.Host); err != nil || u.Port() != "" {
		return nil, errors.New("s3:// is not followed by the name of a bucket; a server goes into ?endpoint=")
	}
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, err
	}
	for name := range q {
		if !slices.Contains([]string{"endpoint", "region", "profile", "iam"}, name) {
			return nil, fmt.Errorf("%q is none of endpoint, region, profile and iam; %s", name, credentialsHint)
		}
		if name != "iam" && q.Get(name) == "" { // the default is another server, or another account
			return nil, fmt.Errorf("its %s is empty", name)
		}
	}
	endpoint, err := url.Parse(cmp.Or(q.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || endpoint.User != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("its endpoint is not https://host:port")
	}
	provider, err := providerOf(q)
	if err != nil {
		return nil, err
	}
	secure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.DialContext = dialWatched
	b := &bucket{location: location, name: u.Host, prefix: strings.TrimPrefix(strings.Trim(u.Path, "/")+"/", "/")}
	b.client, err = minio.New(endpoint.Host, &minio.Options{
		Creds: credentials.New(provider), Secure: secure, Transport: transport, MaxRetries: 3,
		Region: cmp.Or(q.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	})
	return b, err
}

// providerOf says where credentials come from: from the host's metadata service only when told so.
func providerOf(q url.Values) (credentials.Provider, error) {
	iam, err := strconv.ParseBool(cmp.Or(q.Get("iam"), strconv.FormatBool(q.Has("iam"))))
	switch {
	case err != nil:
		return nil, errors.New("its iam is neither true nor false")
	case iam && q.Has("profile"):
		return nil, errors.New("it has both iam and a profile: credentials come from one of them")
	case iam:
		return &credentials.IAM{}, nil
	case q.Has("profile"):
		return &credentials.FileAWSCredentials{Profile: q.Get("profile")}, nil
	}
	return &credentials.Chain{Providers: []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}}, nil
}

func dialWatched(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return watchedConn{c}, nil
}

// watchedConn ends when nothing moves on it, however long a transfer takes that does.
type watchedConn struct{ net.Conn }

func (c watchedConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallLimit))
	return c.Conn.Read(b)
}

func (c watchedConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallLimit))
	return c.Conn.Write(b)
}

func (b *bucket) String() string { return b.location }

// Put implements Store. It asks for the object again before it believes that it is there.
func (b *bucket) Put(ctx context.Context, name string, contents *io.SectionReader) error {
	b.sending.Store(name, true)
	defer b.sending.Delete(name)
	o := minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true}
	if _, err := b.client.PutObject(ctx, b.name, b.prefix+name, contents, contents.Size(), o); err != nil {
		return b.failed("write to", err)
	}
	info, err := b.client.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	if err == nil && info.Size != contents.Size() {
		err = errors.New("it has another size")
	}
	return b.failed("find what was just written to", err)
}

// Get implements Store.
func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	return body, b.failed("read from", err)
}

// List implements Store.
func (b *bucket) List(ctx context.Context) (all []Object, err error) {
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix}) {
		if o.Err != nil {
			return nil, b.failed("list", o.Err)
		}
		all = append(all, Object{strings.TrimPrefix(o.Key, b.prefix), o.Size})
	}
	return all, ctx.Err() // the listing ends with it in silence
}

// Delete implements Store.
func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.failed("delete from", b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
}

func (b *bucket) failed(what string, err error) error {
	if err == nil {
		return nil
	}
	if ofURL := new(url.Error); errors.As(err, &ofURL) {
		err = ofURL.Err // without the object's name, so that the same trouble has the same words
	}
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		err = fs.ErrNotExist
	}
	return fmt.Errorf("%s %s: %w", what, b.location, err)
}

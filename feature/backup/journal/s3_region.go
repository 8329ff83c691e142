package journal

import (
	"net/http"

	"github.com/minio/minio-go/v7"
)

// regionalClient is a client that sends its requests to one region. If region is empty, minio-go looks it up.
type regionalClient struct {
	*minio.Client
	region string
}

func (b *bucket) useRegion(region string) error {
	c, err := b.newClient(region)
	if err == nil {
		b.client.Store(&regionalClient{c, region})
	}
	return err
}

// call makes a request, and repeats it if the store responds that the bucket is in another region. AWS_REGION is
// usually the region of the host, and minio-go never corrects a region that it was given. The variable is still tried
// first, because a lookup needs a permission of its own, and does not reach other partitions of AWS.
func (b *bucket) call(request func(*minio.Client) error) error {
	c := b.client.Load()
	err := request(c.Client)
	response := minio.ToErrorResponse(err)
	if c.region == "" || response.Region == "" || response.Region == c.region || response.StatusCode == http.StatusNotFound {
		return err
	}
	if err := b.useRegion(response.Region); err != nil {
		return err
	}
	return request(b.client.Load().Client)
}

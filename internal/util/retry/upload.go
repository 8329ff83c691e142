package retry

import "time"

const (
	// smallUpload is the number of bytes that ordinary timeouts already allow for.
	smallUpload = 32 << 10
	// slowestUpload is the lowest rate, in bytes per second, at which a large request must succeed. It is
	// what is left of 128 kbit/s when a few requests share the link.
	slowestUpload = 4 << 10
)

// UploadTime returns the time to add to each attempt of a request of the given size that may have to cross
// a slow link. It is zero for a small request.
func UploadTime(bytes int) time.Duration {
	return time.Duration(max(bytes-smallUpload, 0)/slowestUpload) * time.Second
}

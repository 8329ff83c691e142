package journal

import (
	"fmt"
	"time"

	"github.com/minio/minio-go/v7"
)

// expirer is a Store that may delete files by itself.
type expirer interface {
	// expiresAfter returns how long the store will keep the file that was written last, or 0 if it has
	// announced no limit.
	expiresAfter() time.Duration
}

// noteExpiry records the expiry that S3 reports for a new object if a lifecycle rule applies to it.
// Reading the rules themselves would need another permission.
func (b *bucket) noteExpiry(info minio.ObjectInfo) {
	var lifetime time.Duration
	if !info.Expiration.IsZero() {
		lifetime = max(info.Expiration.Sub(info.LastModified), time.Second)
	}
	b.lifetime.Store(int64(lifetime))
}

func (b *bucket) expiresAfter() time.Duration { return time.Duration(b.lifetime.Load()) }

// checkLifecycle returns an error if the store will delete files that are still needed. The oldest
// point in time that is kept needs the base before it, which is up to BaseEvery older.
func (c *Config) checkLifecycle() error {
	store, ok := c.Store.(expirer)
	if !ok {
		return nil
	}
	lifetime := store.expiresAfter()
	if lifetime == 0 || c.Keep > 0 && lifetime > c.Keep+c.BaseEvery {
		return nil
	}
	return fmt.Errorf("a lifecycle rule of %s deletes files after %.1f days, while restores still need them; let the rule expire only noncurrent versions",
		c.Store, lifetime.Hours()/24)
}

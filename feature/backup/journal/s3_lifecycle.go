package journal

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
)

// expirer is a Store that may delete files by itself.
type expirer interface {
	// expiresAfter returns how long the store will keep the file that was written last, or 0 if it has
	// announced no limit.
	expiresAfter(context.Context) time.Duration
}

// expiresAfter reads the bucket's lifecycle rules. Without the permission for that, it uses the object's reported
// expiry. That is less reliable, because in a versioned bucket Ceph reports when noncurrent versions expire.
func (b *bucket) expiresAfter(ctx context.Context) (lifetime time.Duration) {
	ctx, wait := withTether(ctx)
	defer wait()
	last := b.written.Load()
	if last == nil || (last.Expiration.IsZero() && last.VersionID == "") {
		return 0
	}
	expires := func(at time.Time) {
		if !at.IsZero() {
			after := max(at.Sub(last.LastModified), time.Second)
			lifetime = min(cmp.Or(lifetime, after), after)
		}
	}
	config, err := b.client.Load().GetBucketLifecycle(ctx, b.name)
	if err != nil {
		expires(last.Expiration)
		return lifetime
	}
	for _, r := range config.Rules {
		f := r.RuleFilter
		if r.Status != "Enabled" || !f.Tag.IsEmpty() || len(f.And.Tags) > 0 || !strings.HasPrefix(last.Key, cmp.Or(f.And.Prefix, f.Prefix, r.Prefix)) {
			continue
		}
		expires(r.Expiration.Date.Time)
		if days := cmp.Or(int(r.Expiration.Days), r.AllVersionsExpiration.Days); days > 0 {
			expires(last.LastModified.AddDate(0, 0, days))
		}
	}
	return lifetime
}

// checkLifecycle returns an error if the store will delete files that are still needed. The oldest
// point in time that is kept needs the base before it, which is up to BaseEvery older.
func (c *Config) checkLifecycle(ctx context.Context) error {
	store, ok := c.Store.(expirer)
	if !ok {
		return nil
	}
	lifetime := store.expiresAfter(ctx)
	if lifetime == 0 || (c.Keep > 0 && lifetime >= c.Keep+c.BaseEvery) {
		return nil
	}
	return fmt.Errorf("a lifecycle rule of %s deletes files after %.1f days, while restores still need them; "+
		"let the rule expire only noncurrent versions, or allow s3:GetLifecycleConfiguration if it already does", c.Store, lifetime.Hours()/24)
}

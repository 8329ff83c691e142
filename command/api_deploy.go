package command

import "fmt"

// The limits of one deploy. It is one log entry, for which all other writes wait.
const (
	// MaxDeployKeys limits the keys that a deploy sets or deletes.
	MaxDeployKeys = 12_000
	// MaxDeployBytes limits the size of those keys and their new values.
	MaxDeployBytes = 17 << 20
	// MaxDeployIgnored limits the length of DeployRequest.Ignore.
	MaxDeployIgnored = 1000
	// MaxIgnoredPatterns limits the bytes of the patterns that a request ignores, with a separator after each but the last.
	MaxIgnoredPatterns = 1024
)

// DeployRequest describes a change of the keys under a prefix. All names are relative to that prefix.
type DeployRequest struct {
	// Keys lists the keys to set or delete, each at most once.
	Keys []DeployKey
	// Prune also deletes the keys that are neither in Keys nor ignored.
	Prune bool `json:",omitzero"`
	// Ignore lists the keys that are not pruned, and whose changes do not fail a check-and-set. A name that ends
	// with a slash stands for all keys that begin with it.
	Ignore []string `json:",omitzero"`
}

// DeployKey is a key that a deploy sets or deletes. A key that is set loses its TTL.
type DeployKey struct {
	Key    string
	Value  []byte `json:",omitzero"`
	Flags  uint64 `json:",omitzero"`
	Delete bool   `json:",omitzero"`
}

// CheckSize returns an error if a deploy of r to prefix exceeds a limit.
func (r *DeployRequest) CheckSize(prefix string) error {
	size := 0
	for _, k := range r.Keys {
		size += len(prefix) + len(k.Key) + len(k.Value)
	}
	switch {
	case len(r.Keys) > MaxDeployKeys:
		return fmt.Errorf("the deploy changes more than %d keys, which is the limit", MaxDeployKeys)
	case size > MaxDeployBytes:
		return fmt.Errorf("the deploy has %d bytes of keys and values, and the limit is %d MiB", size, MaxDeployBytes>>20)
	case len(r.Ignore) > MaxDeployIgnored:
		return fmt.Errorf("the deploy ignores %d names, and the limit is %d", len(r.Ignore), MaxDeployIgnored)
	}
	return nil
}

package journal

import (
	"context"
	"errors"
)

// HasManifest reports whether s holds a manifest, even a corrupt one.
func HasManifest(ctx context.Context, s Store) (bool, error) {
	m, err := readManifest(ctx, s)
	if errors.Is(err, errBadManifest) {
		return true, nil
	}
	return m != nil, err
}

package command

import "strings"

// IsNeighbour reports whether prefix matches key only because their names begin alike, as "app" matches "apple/a".
func IsNeighbour(prefix, key string) bool {
	rest, ok := strings.CutPrefix(key, prefix)
	endsInName := prefix != "" && !strings.HasSuffix(prefix, "/")
	return ok && endsInName && rest != "" && rest[0] != '/'
}

// Neighbour returns a key of v for which IsNeighbour holds, if prefix is also the whole name of a key or a folder.
// Otherwise it returns "", because a prefix such as "runs/2026-" can only be meant as the beginning of names.
func Neighbour(v View, prefix string) string {
	first := func(prefix, after string) (found string) {
		_ = v.ScanKeys(prefix, after, func(key string, _ uint64) bool { found = strings.Clone(key); return false }) // An error is no evidence.
		return found
	}
	if first(prefix, "") != prefix && first(prefix+"/", "") == "" {
		return ""
	}
	for _, after := range []string{prefix, prefix + "/\xff"} {
		if key := first(prefix, after); IsNeighbour(prefix, key) {
			return key
		}
	}
	return ""
}

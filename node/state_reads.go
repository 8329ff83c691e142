package node

// hasResultOf reports whether a write with the given idempotency key has already been applied.
// Repeating such a write adds no data, and its sender must get the original result.
func hasResultOf(state StateReader, onceKey string) bool {
	if onceKey == "" {
		return false
	}
	view, err := state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	known, err := view.Remembers(onceKey)
	return err == nil && known
}

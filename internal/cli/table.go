package cli

// displayState returns the text that people read for the state of a replica or journal.
func displayState(state string) string {
	if state == "level" {
		return "in sync"
	}
	return state
}

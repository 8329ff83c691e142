package proxy

import (
	"encoding/json/v2"
	"io"
	nethttp "net/http"
	"time"
)

// lineInterval is the longest time between two lines of a stream.
const lineInterval = time.Second

// Lines wait in the socket while a program is busy, and a frozen proxy sends none. So each line states a time on the host's
// clock, which the program compares with the present. Such fields are numbers even if nothing is known, and then fail that check.

// sendLine sends one line of a stream. The first one begins the response.
func sendLine(w nethttp.ResponseWriter, line any) error {
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("Cache-Control", "no-store")
	if err := json.MarshalWrite(w, line, json.Deterministic(true)); err != nil {
		return err
	}
	if _, err := io.WriteString(w, "\n"); err != nil {
		return err
	}
	return nethttp.NewResponseController(w).Flush()
}

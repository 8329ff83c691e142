package holdfasttest

import (
	"fmt"
	"log"
	"os"
)

// raft-wal imports the package capnslog, which takes over the standard logger. That logger belongs to the application.
func init() {
	if fmt.Sprintf("%T", log.Writer()) == "capnslog.packageWriter" {
		log.SetOutput(os.Stderr)
		log.SetFlags(log.LstdFlags)
	}
}

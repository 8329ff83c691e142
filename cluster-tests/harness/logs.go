package harness

import (
	"bufio"
	"bytes"
	"os"
	"strings"
	"time"
)

// findPanic returns the first line of a log that reports a crash or a data race, or "" if there is
// none.
func findPanic(log string) string {
	f, err := os.Open(log)
	if err != nil {
		return ""
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		for _, sign := range []string{"panic: ", "fatal error: ", "WARNING: DATA RACE", "unexpected fault address"} {
			if strings.HasPrefix(lines.Text(), sign) {
				return lines.Text()
			}
		}
	}
	return ""
}

func LastLines(file string, n int) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	lines := bytes.Split(bytes.TrimRight(b, "\n"), []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-n):], []byte("\n")))
}

func (c *Cluster) AwaitLog(n *Node, text string) {
	c.T.Helper()
	c.Wait(time.Minute, n.Name+" logs "+text, func() bool {
		log, _ := os.ReadFile(n.Log)
		return strings.Contains(string(log), text)
	})
}

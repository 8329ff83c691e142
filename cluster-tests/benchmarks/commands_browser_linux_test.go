package benchmarks

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// browser drives a headless Chromium through the DevTools protocol, on a pair of pipes. Only the module of the
// web UI's tests depends on a library for that.
type browser struct {
	t        *testing.T
	requests *os.File // nil until the first use
	pipe     *os.File // of the replies
	replies  *bufio.Reader
	lastID   int
}

func (b *browser) start(r *trial) {
	theirIn, requests, err := os.Pipe()
	r.must(err)
	defer theirIn.Close()
	replies, theirOut, err := os.Pipe()
	r.must(err)
	defer theirOut.Close()
	profile := b.t.TempDir()
	cmd := exec.Command("chromium", "--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--remote-debugging-pipe", "--user-data-dir="+profile)
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{theirIn, theirOut}, harness.DieWithParent()
	r.must(harness.Spawn(cmd.Start))
	b.requests, b.pipe, b.replies = requests, replies, bufio.NewReader(replies)
	b.t.Cleanup(func() {
		requests.Close() // which ends Chromium
		cmd.Wait()
		replies.Close()
	})
}

const browserTimeout = 30 * time.Second

type params = map[string]any

// call calls a method of the browser, or of a tab if session is not empty, and decodes its result.
func (b *browser) call(session, method string, p params, result any) error {
	b.lastID++
	request, err := json.Marshal(struct {
		ID      int    `json:"id"`
		Session string `json:"sessionId,omitempty"`
		Method  string `json:"method"`
		Params  params `json:"params,omitempty"`
	}{b.lastID, session, method, p})
	if err == nil {
		_, err = b.requests.Write(append(request, 0))
	}
	if err == nil {
		err = b.pipe.SetReadDeadline(time.Now().Add(browserTimeout))
	}
	for err == nil {
		var line []byte
		if line, err = b.replies.ReadBytes(0); err != nil {
			return fmt.Errorf("%s: %w", method, err)
		}
		reply := struct {
			ID            int
			Result, Error any
		}{Result: result}
		err = json.Unmarshal(line[:len(line)-1], &reply)
		if reply.Error != nil {
			return fmt.Errorf("%s: %v", method, reply.Error)
		} else if reply.ID == b.lastID {
			break
		}
	}
	return err
}

// viaUI loads a view of the web UI, and presses the buttons with the given labels, until it shows the text.
// Its memory is the JavaScript heap.
func viaUI(view, text string, labels ...string) action { return inTab(view, text, 0, labels...) }

// leftOpen measures a view only after it has shown the text, for two of the web UI's polls.
func leftOpen(view, text string) action { return inTab(view, text, 4*time.Second) }

func inTab(view, text string, stay time.Duration, labels ...string) action {
	return action{via: "UI", run: func(r *trial) (time.Duration, int64) {
		b := r.browser
		if b.requests == nil {
			b.start(r)
		}
		// The icon has the origin of the web UI, so it can store the token, but it sends no requests.
		var tab struct{ TargetID, SessionID string }
		r.must(b.call("", "Target.createTarget", params{"url": r.vars["URL"] + "/ui/icon.svg"}, &tab))
		defer b.call("", "Target.closeTarget", params{"targetId": tab.TargetID}, nil)
		r.must(b.call("", "Target.attachToTarget", params{"targetId": tab.TargetID, "flatten": true}, &tab))
		await := func(expression string) {
			for began := time.Now(); ; r.pause(50 * time.Millisecond) {
				var got struct{ Result struct{ Value any } }
				err := b.call(tab.SessionID, "Runtime.evaluate", params{"expression": expression}, &got) // fails during a navigation
				if got.Result.Value == true {
					return
				} else if time.Since(began) > browserTimeout {
					r.t.Fatalf("%s: %.1000s, %v", expression, got.Result.Value, err)
				}
			}
		}
		usage := func() (time.Duration, int64) {
			var got struct {
				Metrics []struct {
					Name  string
					Value float64
				}
			}
			r.must(b.call(tab.SessionID, "Performance.getMetrics", nil, &got))
			values := map[string]float64{}
			for _, m := range got.Metrics {
				values[m.Name] = m.Value
			}
			return time.Duration(values["ProcessTime"] * float64(time.Second)), int64(values["JSHeapUsedSize"])
		}
		await(r.expand(`location.origin === "$URL" && !sessionStorage.setItem("holdfast-token", "$HOLDFAST_TOKEN")`))
		r.must(b.call(tab.SessionID, "Performance.enable", nil, nil))
		r.begin()
		began, _ := usage()
		r.must(b.call(tab.SessionID, "Page.navigate", params{"url": r.expand("$URL/ui/#/" + view)}, nil))
		for _, label := range labels {
			await(`document.querySelector("main h1") !== null`)
			await(fmt.Sprintf(`!Array.from(document.querySelectorAll("button, label")).findLast(e => e.innerText.trim() === %q).click()`, label))
		}
		await(fmt.Sprintf(`(text => text.includes(%q) || text)(document.querySelector("main").innerText)`, r.expand(text)))
		if stay > 0 {
			r.begin()
			began, _ = usage()
			r.pause(stay)
		}
		used, memory := usage()
		return used - began, memory
	}}
}

package page

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

//go:embed testdata/person.js
var personScript string

// person is a simulated user with a browser tab. Each of its actions waits until the action is
// possible.
type person struct {
	t   *testing.T
	tab context.Context
	via cluster // the node that serves the web UI
}

// visitor opens the web UI at the given address. A JavaScript exception or a violation of the
// content security policy fails the test.
func (c cluster) visitor(at string) person {
	tab, closeTab := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	p := person{c.t, tab, c}
	p.do(chromedp.EmulateViewport(1280, 800))
	var listening sync.WaitGroup
	messages := chromedp.Console(tab)
	listening.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			if m.IsException() || m.Source == "security" {
				c.t.Errorf("%s:%d: %s", m.URL, m.Line+1, m)
			}
		}
	})
	c.t.Cleanup(func() {
		closeTab()
		listening.Wait()
	})
	p.do(chromedp.Navigate(at + "/ui/"))
	return p.sees("All keys")
}

// reader opens the web UI of c's node and logs in with c's token.
func (c cluster) reader() person { return c.readerAt(address(c.node)) }

// readerAt is like reader, but opens the web UI at another address, such as that of a proxy.
func (c cluster) readerAt(at string) person {
	p := c.visitor(at)
	if c.token != "" {
		p.clicks("Log in").types("Token", c.token).clicks("Log in").misses("Log in")
	}
	return p
}

func (c cluster) editor() person { return c.reader().edits() }

func (p person) edits() person { return p.clicks("Edit").sees("Editing is on") }

func (p person) do(steps ...chromedp.Action[chromedp.Void]) person {
	p.t.Helper()
	check(p.t, chromedp.Do(p.tab, steps...))
	return p
}

// until evaluates a script repeatedly until it no longer returns an error message.
func (p person) until(script string) person {
	p.t.Helper()
	eventually(p.t, func() error {
		complaint, err := chromedp.Run(p.tab, chromedp.Evaluate[string](`(async () => await (`+script+`) || "")()`, chromedp.EvalAwaitPromise))
		if complaint != "" {
			return fmt.Errorf("%.1500s", complaint)
		}
		return err
	})
	return p
}

func (p person) finds(condition string) person {
	p.t.Helper()
	return p.until(fmt.Sprintf("!(%s) && %q", condition, "not so: "+condition))
}

// seesCondition waits for the banner of a condition.
func (p person) seesCondition(code, subject string) person {
	p.t.Helper()
	return p.until(fmt.Sprintf(`!document.querySelector('[data-code=%q][data-subject=%q]')?.checkVisibility() && "no %[1]s of %[2]s in: " + document.body.innerText`, code, subject))
}

func (p person) step(verb string, args ...string) person {
	p.t.Helper()
	list, _ := json.Marshal(append([]string{}, args...))
	return p.until(fmt.Sprintf("%s.%s(...%s)", personScript, verb, list))
}

func (p person) each(verb string, objects []string) person {
	p.t.Helper()
	for _, object := range objects {
		p.step(verb, object)
	}
	return p
}

func (p person) sees(texts ...string) person   { p.t.Helper(); return p.each("sees", texts) }
func (p person) misses(texts ...string) person { p.t.Helper(); return p.each("misses", texts) }
func (p person) clicks(names ...string) person { p.t.Helper(); return p.each("clicks", names) }
func (p person) isAt(name string) person       { p.t.Helper(); return p.step("isAt", name) }
func (p person) presses(keys string) person    { p.t.Helper(); return p.do(chromedp.KeyEvent(keys)) }

func (p person) chooses(name, value string) person {
	p.t.Helper()
	return p.step("chooses", name, value)
}

// types replaces the text of a field.
func (p person) types(name, text string) person {
	p.t.Helper()
	p.step("selects", name)
	_, err := chromedp.Call(p.tab, input.InsertText, input.InsertTextParams{Text: text})
	check(p.t, err)
	return p
}

// pastes pastes the clipboard into the field that has the focus.
func (p person) pastes() person {
	p.t.Helper()
	_, err := chromedp.Call(p.tab, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Commands: []string{"paste"}})
	check(p.t, err)
	return p
}

// opens navigates to a link, after the node has caught up with all writes so far.
func (p person) opens(link string) person {
	p.t.Helper()
	p.via.ask("GET", "kv/?keys&limit=1&consistent&held", "")
	return p.opensAtOnce(link)
}

func (p person) opensAtOnce(link string) person {
	p.t.Helper()
	return p.until(fmt.Sprintf(`import("./kit/route.js").then(({ go }) => new Promise((done) => {
		addEventListener("hashchange", () => done(), { once: true });
		go(%q);
	}))`, "#/"+link))
}

func (p person) uploads(name, content string) person {
	p.t.Helper()
	file := filepath.Join(p.t.TempDir(), name)
	check(p.t, os.WriteFile(file, []byte(content), 0o600))
	return p.finds(`document.querySelector("[type=file]")`).do(chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{file}))
}

// downloads clicks a control and returns the contents of the downloaded file, whose name may be a
// pattern.
func (p person) downloads(control, name string) string {
	p.t.Helper()
	dir := p.t.TempDir()
	_, err := chromedp.CallBrowser(p.tab, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{
		Behavior: "allow", DownloadPath: dir, BrowserContextID: chromedp.FromContext(p.tab).BrowserContextID,
	})
	check(p.t, err)
	p.clicks(control)
	var content []byte
	eventually(p.t, func() error {
		files, _ := filepath.Glob(filepath.Join(dir, name))
		if len(files) == 0 {
			return fmt.Errorf("%s has not come", name)
		}
		if content, err = os.ReadFile(files[0]); len(content) == 0 {
			return fmt.Errorf("%s has not come: %v", name, err)
		}
		return nil
	})
	return string(content)
}

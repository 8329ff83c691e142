package page

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
)

// The report of the tests under faults is not part of the web UI, but this module has the browser.
func TestReport_ShowsACutAndPointsAtAnAnomaly(t *testing.T) {
	file := filepath.Join(t.TempDir(), "report.html")
	if out, err := exec.Command("go", "test", "-C", "..", "-vet=off", "-run", "PointsAtAnAnomaly", "./report", "-sample", file).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	tab, closeTab := chromedp.NewContext(browser)
	defer closeTab()
	p := person{t: t, tab: tab}
	p.do(chromedp.EmulateViewport(1280, 800), chromedp.Navigate("file://"+file))
	p.until(`(() => {
		const box = (selector) => document.querySelector(selector)?.getBoundingClientRect();
		const series = (name) => box('[data-series="' + name + '"]');
		const fault = box(".fault rect"), failed = series("east writes failed"), reads = series("east local reads value"), mark = box(".mark rect");
		if (Math.abs(failed.left - fault.left) > 10 || Math.abs(failed.right - fault.right) > 10 || failed.height < 20) return "the failed writes do not fill the fault";
		if (reads.left >= fault.left || reads.right <= fault.right || reads.height < 20) return "the reads do not go on";
		if (series("east local reads failed") || series("home writes failed")) return "requests that succeeded are shown as failed";
		if (series("east staleness value").height < 20 || series("east staleness value").bottom > innerHeight) return "the staleness is not in view";
		if (mark.left < fault.left || mark.right > fault.right || mark.top > failed.top) return "the anomaly is marked elsewhere";
		if (performance.getEntriesByType("resource").length || document.scripts.length) return "the page is not self-contained";
		document.querySelector(".mark").dispatchEvent(new MouseEvent("click"));
	})()`)
	p.finds(`document.querySelector(":target").innerText.includes("7 is gone")`)
}

package page

import (
	"fmt"
	"testing"
)

func TestLocksView_ListsSessionsOnlyAfterAChange(t *testing.T) {
	skipUnlessAll(t)
	c := startCluster(t)
	first := c.session("first")
	proxy := c.behindProxy(nil, nil)
	p := c.readerAt(proxy.url).opens("locks/").sees("first")
	c.put("held?acquire="+first, "")
	p.sees("held first")
	if n := proxy.count("/v1/session/list"); n != 1 {
		t.Errorf("the sessions were listed %d times, want once", n)
	}
	c.session("second")
	p.sees("second")
	c.ask("PUT", "session/destroy/"+first, "")
	p.misses("first").sees("second")
}

func TestChangesView_SkipsToTheEndOfAnImportInAFolder(t *testing.T) {
	skipUnlessAll(t)
	const revisions = 60
	c := startCluster(t)
	for i := range revisions {
		c.fill(fmt.Sprintf("import/%d/%%d", i), 30)
	}
	c.put("import/last", "")
	for i := range 20 { // The folder's last change is not the cluster's.
		c.put(fmt.Sprint("other/", i), "")
	}
	proxy := c.behindProxy(nil, nil)
	p := c.readerAt(proxy.url).opens("changes/import/").sees("import/last", fmt.Sprintf("import/%d/0", revisions-1))
	if n := proxy.count("/v1/changes/import/"); n > 2 {
		t.Errorf("%d streams were opened for %d revisions", n, revisions)
	}
	p.opens("changes/import/?text=/30/").sees("import/30/0")
}

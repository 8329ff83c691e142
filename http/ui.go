package http

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"mime"
	nethttp "net/http"
	"path"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/ui"
)

// uiPolicy is the Content-Security-Policy of the web UI. It allows only the UI's own files, and
// forbids turning strings into markup. Images stored as values are displayed with data: URLs.
const uiPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// uiFile is a file of the web UI, with its compressed form and entity tag.
type uiFile struct {
	plain, gzipped []byte
	tag            string
}

// uiFiles returns the files of the web UI by name, and compresses them on first use. Errors are
// ignored, because reading an embedded file and writing to a buffer cannot fail.
var uiFiles = sync.OnceValue(func() map[string]uiFile {
	parts, packer := map[string]uiFile{}, gzip.NewWriter(nil)
	_ = fs.WalkDir(ui.Files, ".", func(name string, entry fs.DirEntry, _ error) error {
		if !entry.IsDir() {
			plain, _ := ui.Files.ReadFile(name)
			var packed bytes.Buffer
			packer.Reset(&packed)
			_, _ = packer.Write(plain)
			_ = packer.Close()
			parts[name] = uiFile{plain, packed.Bytes(), fmt.Sprintf(`W/"%.8x"`, sha256.Sum256(plain))}
		}
		return nil
	})
	return parts
})

// getRoot redirects browsers to the web UI. Other clients get the 404 that they expect.
func (s *Server) getRoot(x *Exchange) error {
	x.SetHeader("Vary", "Accept")
	if strings.Contains(headerValue(x.Request.Header, "Accept"), "text/html") {
		return s.redirectUI(x)
	}
	return s.noRoute(x)
}

func (s *Server) redirectUI(x *Exchange) error {
	x.SetHeader("Location", "/ui/")
	return x.replyEmpty(nethttp.StatusFound)
}

// getUI serves the files of the web UI.
func (s *Server) getUI(x *Exchange) error {
	if x.Request.URL.Path == "/ui" {
		return s.redirectUI(x)
	}
	name := cmp.Or(strings.TrimPrefix(x.Request.URL.Path, "/ui/"), "index.html")
	part, found := uiFiles()[name]
	if !found {
		return s.noRoute(x)
	}
	h := x.Writer.Header()
	h["Content-Security-Policy"] = []string{uiPolicy}
	h["X-Content-Type-Options"] = []string{"nosniff"}
	h["Referrer-Policy"] = []string{"no-referrer"}
	h["Cache-Control"] = []string{"no-cache"}
	h["Vary"] = []string{"Accept-Encoding"}
	h["Etag"] = []string{part.tag}
	if headerValue(x.Request.Header, ifNoneMatch) == part.tag {
		return x.replyEmpty(nethttp.StatusNotModified)
	}
	content := part.plain
	if accepted := headerValue(x.Request.Header, "Accept-Encoding"); strings.Contains(accepted, "gzip") && !strings.Contains(accepted, "q=0") {
		content, h["Content-Encoding"] = part.gzipped, []string{"gzip"}
	}
	x.out = append(x.out, content...)
	return x.reply(nethttp.StatusOK, []string{mime.TypeByExtension(path.Ext(name))})
}

package tlsfiles

import (
	"net/http"
	"sync"
	"time"
)

// transportInterval is the time between two looks at the files. A transport cannot tell which request needs a new connection.
const transportInterval = time.Second

// Transport returns a transport like base whose new connections use the [Current] version of base.TLSClientConfig.
func Transport(base *http.Transport) http.RoundTripper {
	loaded, _ := reload(base.TLSClientConfig)
	if loaded == (contents{}) {
		return base
	}
	t := &transport{base: base, checked: time.Now()}
	t.use(loaded)
	return t
}

type transport struct {
	base *http.Transport

	mu      sync.Mutex
	current *http.Transport // guarded by mu, like all that follows
	loaded  contents        // of current
	checked time.Time
}

func (t *transport) use(loaded contents) {
	t.current, t.loaded = t.base.Clone(), loaded
	t.current.TLSClientConfig = loaded.apply(t.current.TLSClientConfig)
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	t.mu.Lock()
	if time.Since(t.checked) >= transportInterval {
		t.checked = time.Now()
		if loaded, _ := reload(t.base.TLSClientConfig); loaded != t.loaded {
			t.current.CloseIdleConnections()
			t.use(loaded)
		}
	}
	current := t.current
	t.mu.Unlock()
	return current.RoundTrip(r)
}

// CloseIdleConnections is called by the method of http.Client with that name.
func (t *transport) CloseIdleConnections() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current.CloseIdleConnections()
}

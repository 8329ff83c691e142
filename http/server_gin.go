package http

import (
	"sync"

	"github.com/gin-gonic/gin"
)

// DisableRouterDebugging turns gin's debug output off for the whole process. The server does not do that
// itself, because it can also run inside the tests of an application that uses gin.
func DisableRouterDebugging() { gin.SetMode(gin.ReleaseMode) }

var ginMode sync.Mutex

// withoutRouterDebugging calls configure, and leaves gin's mode as it was. In debug mode, which is the default, gin prints
// each new engine and route to standard output, and it has no setting for a single engine.
func withoutRouterDebugging(configure func()) {
	ginMode.Lock()
	defer ginMode.Unlock()
	if !gin.IsDebugging() {
		configure()
		return
	}
	gin.SetMode(gin.ReleaseMode)
	configure()
	if gin.Mode() == gin.ReleaseMode { // Otherwise the application has chosen a mode meanwhile.
		gin.SetMode(gin.DebugMode)
	}
}

func (s *Server) addToRouter(method, path string, respond responder) {
	withoutRouterDebugging(func() { s.engine.Handle(method, path, handler(respond)) })
}

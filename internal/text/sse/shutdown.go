package sse

import (
	"context"
	"net/http"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"
)

// shutdowns holds a context for each HTTP server, which is canceled when that server shuts down.
// All streams of a server share the context, because a function that is passed to
// RegisterOnShutdown cannot be removed. An entry is deleted when its server is garbage collected.
var shutdowns = struct {
	sync.Mutex
	byServer map[weak.Pointer[http.Server]]context.Context
}{byServer: map[weak.Pointer[http.Server]]context.Context{}}

// shutdownOf returns a context that is canceled when the server of r shuts down. Server.Shutdown
// waits for running handlers without canceling their requests, so a stream would block it forever.
func shutdownOf(r *http.Request) context.Context {
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return context.Background()
	}
	key := weak.Make(server)
	shutdowns.Lock()
	defer shutdowns.Unlock()
	if ctx, ok := shutdowns.byServer[key]; ok {
		return ctx
	}
	ctx, cancel := context.WithCancel(context.Background())
	shutdowns.byServer[key] = ctx
	runtime.AddCleanup(server, forget, key)
	server.RegisterOnShutdown(cancel)
	if shuttingDown(server) { // Shutdown may have run the registered functions already.
		cancel()
	}
	return ctx
}

func forget(key weak.Pointer[http.Server]) {
	shutdowns.Lock()
	defer shutdowns.Unlock()
	delete(shutdowns.byServer, key)
}

// shuttingDown reports whether server.Shutdown has been called. Package http does not export this,
// so shuttingDown reads the server's unexported flag. (Calling Serve to see whether it returns
// ErrServerClosed would also tell, but that would call the application's BaseContext.) If a Go
// release removes the flag, shuttingDown returns false, and a test fails.
func shuttingDown(server *http.Server) bool {
	flag := reflect.ValueOf(server).Elem().FieldByName("inShutdown")
	if !flag.IsValid() || flag.Type() != reflect.TypeFor[atomic.Bool]() {
		return false
	}
	return (*atomic.Bool)(flag.Addr().UnsafePointer()).Load()
}

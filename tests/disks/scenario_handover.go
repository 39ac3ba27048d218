//go:build linux

package main

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
)

// address is on the guest's loopback interface.
const address = "127.0.0.1:8080"

// serve runs a server that can be replaced by a handover. Requests tell it what to do.
func serve() {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	log := newLogger()
	o := handover.Options{Path: dbPath, Addr: address, DB: &savepoint.Options{Logger: log}, Logger: log, Timeout: time.Minute}
	must(handover.Serve(ctx, o,
		func(db *savepoint.DB) (*server, error) { return register(db, false) },
		func(_ context.Context, s *server) http.Handler {
			mux := http.NewServeMux()
			mux.HandleFunc("POST /ready", func(http.ResponseWriter, *http.Request) {})
			mux.HandleFunc("POST /fail", func(http.ResponseWriter, *http.Request) { failCheckpoint(s) })
			mux.HandleFunc("POST /play", func(http.ResponseWriter, *http.Request) {
				playOverJournal(s)
				must(s.checkpoint())
			})
			return mux
		}))
}

func post(action string) error {
	resp, err := http.Post("http://"+address+"/"+action, "", nil)
	if err != nil {
		return err
	}
	expect(resp.StatusCode == http.StatusOK, "%s: %s", action, resp.Status)
	return resp.Body.Close()
}

func startServing() *exec.Cmd {
	c := child(current, "serve")
	must(c.Start())
	for deadline := time.Now().Add(time.Minute); post("ready") != nil; time.Sleep(100 * time.Millisecond) {
		expect(time.Now().Before(deadline), "the server does not answer")
	}
	return c
}

// takeOverAndPlay replaces a running server, plays on the new one, and stops it.
func takeOverAndPlay(old *exec.Cmd) {
	next := child(current, "serve")
	must(next.Start())
	ended := make(chan error, 1)
	go func() { ended <- next.Wait() }()
	replaced := make(chan error, 1)
	go func() { replaced <- old.Wait() }()
	select {
	case err := <-ended:
		expect(false, "the new server has not taken over: %v", err)
	case err := <-replaced:
		must(err)
	}
	must(post("play"))
	must(next.Process.Signal(os.Interrupt))
	must(<-ended)
}

func handOverAfterFailedWrite() {
	old := startServing()
	must(post("fail"))
	takeOverAndPlay(old)
	must(allOnDisk())
}

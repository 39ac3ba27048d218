package main

import (
	"fmt"
	"io"
	"os"
	"runtime"

	"github.com/liap-tui/savepoint"
)

// printRestart prints how to kill this server and start it again. It names the server's own PID,
// because killing "go run" would leave the server running.
func printRestart(w io.Writer, c *config) {
	if c.db == savepoint.Memory { // No game would resume.
		return
	}
	fmt.Fprintf(w, "try a crash during a game, from another terminal: %s\n", killCommand(runtime.GOOS, os.Getpid()))
	again := "then run the same command here again"
	if c.anyPort {
		again += ", but with -http " + c.http
	}
	fmt.Fprintf(w, "%s: the page reconnects, and the game resumes\n", again)
}

// killCommand returns the command that ends a process without letting it clean up.
func killCommand(goos string, pid int) string {
	if goos == "windows" {
		return fmt.Sprint("taskkill /F /PID ", pid)
	}
	return fmt.Sprint("kill -9 ", pid)
}

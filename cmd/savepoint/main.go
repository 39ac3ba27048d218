// Savepoint is the command-line tool for savepoint databases:
//
//	go install github.com/liap-tui/savepoint/cmd/savepoint@latest
//	savepoint help
//
// It knows only the kinds of packages document and keep. To get the same commands for your own
// kinds, build your own binary with package cli.
package main

import "github.com/liap-tui/savepoint/cli"

func main() { cli.Main() }

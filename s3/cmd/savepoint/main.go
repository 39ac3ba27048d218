// Savepoint is the command github.com/liap-tui/savepoint/cmd/savepoint with support for s3:// URLs:
//
//	go install github.com/liap-tui/savepoint/s3/cmd/savepoint@latest
//	savepoint help
//
// Package [github.com/liap-tui/savepoint/s3] describes the URLs and the credentials.
package main

import (
	"github.com/liap-tui/savepoint/cli"
	_ "github.com/liap-tui/savepoint/s3"
)

func main() { cli.Main() }

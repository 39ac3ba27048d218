// Command program reports whether it skips syncs.
package main

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/sys/nosync"
	_ "github.com/liap-tui/savepoint/internal/test/long"
)

func main() { fmt.Println("skips:", nosync.Enabled()) }

// Program prints the value of a threshold, as an application would get it.
package main

import (
	"fmt"

	"github.com/liap-tui/savepoint/internal/threshold"
)

var batch = threshold.New("program.batch", 100, 1)

func main() { fmt.Print(batch) }

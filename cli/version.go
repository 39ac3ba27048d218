package cli

import (
	"context"
	"fmt"
	"runtime/debug"
)

func versionCommand() *command {
	return &command{name: "version", group: groupOther, summary: "print the savepoint version",
		text: `
Print the version of the savepoint library in this binary. Files in a newer
format than it supports are rejected.`,
		run: func(_ context.Context, c *call) error {
			version := libraryVersion()
			if c.json {
				c.printJSON(map[string]string{"version": version})
			} else {
				fmt.Fprintf(c.out, "savepoint %s\n", version)
			}
			return nil
		}}
}

// libraryVersion returns the version of the savepoint module in this binary, or "(devel)" if it was
// built from a checkout.
func libraryVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "(devel)"
	}
	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == "github.com/liap-tui/savepoint" && m.Version != "" {
			return m.Version
		}
	}
	return "(devel)"
}

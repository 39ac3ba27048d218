package cli

import (
	"flag"
	"strings"
)

// defineClear defines the flag that names the fields to erase.
func (r *redaction) defineClear(f *flag.FlagSet) {
	f.Func("clear", "clear this event `field`, such as Text or Players.2.Name; may be repeated", func(path string) error {
		r.Fields = append(r.Fields, strings.Split(path, "."))
		return nil
	})
}

package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/report"
)

// SetSocketError records why the named socket could not be created, and the effect of that. A nil
// error ends the report.
func (j *Judge) SetSocketError(name, effect string, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.sockets, name)
	if err != nil {
		j.sockets[name] = fmt.Sprintf("the %s socket cannot be created, so %s: %v: the server keeps trying", name, effect, err)
	}
}

func (v *verdict) sockets(missing map[string]string) {
	for _, text := range slices.Sorted(maps.Values(missing)) {
		v.add(report.Degraded, "socket", "%s", text)
	}
}

package swarm

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"strings"
)

// checkTable compares "ls -csv" with the latest states in the model.
func (w *world) checkTable(live bool, k int, kind string, field ledgerField) {
	args := []string{"ls", w.path(), kind, "-columns", "id,seq,state." + field.path}
	w.log("the command runs %q; live: %t", args[2:], live)
	out, failed := w.runReader(live, args)
	rows, err := csv.NewReader(bytes.NewReader(out)).ReadAll()
	w.must("ls -csv", err)
	got := map[string]string{}
	for i, row := range rows {
		if i > 0 {
			got[strings.TrimPrefix(row[0], "'")] = row[1] + " " + strings.TrimPrefix(row[2], "'")
		}
	}
	excused := false
	for _, n := range w.Model.names() {
		m := w.Model[n]
		if n.Kind != k || m.missing() != nil {
			continue
		}
		row := got[n.ID]
		delete(got, n.ID)
		if w.keeps(n) && m.last().State.blank() {
			excused = true // No row may have the field.
			continue
		}
		w.same("ls -csv", fmt.Sprint(n, ": ", failed), fmt.Sprint(m.seq(), field.value(m.last().State)), row)
	}
	if len(got) > 0 || (failed != nil && !excused) {
		w.fail("ls -csv", "unexpected rows %v, or error: %v", got, failed)
	}
}

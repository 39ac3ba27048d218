package swarm

import "fmt"

// opOffline stops the server, and repairs a game with the application's own command. That command
// locks the file or takes the lease of the shard, unless the shard is shared.
func (w *world) opOffline(n name) {
	if w.Model[n] == nil || w.keeps(n) {
		return
	}
	game := w.storedName(n.Kind) + "/" + n.ID
	w.close()
	w.rolledBackTo = 0 // A rollback ends with its process.
	d := w.draft(n)
	d.actor = operator
	g := d.current()
	g.Core.Padding = fmt.Sprint("set", w.Tick)
	want := d.missing()
	if want == nil {
		want = d.save(g)
	}
	w.log("without a server, the command runs set %v: error %v", n, want)
	_, err := w.runCommand(w.commandOptions(), nil, true, "set", w.path(), game, "-yes", "-by", "kim", "Core.Padding="+g.Core.Padding)
	if (err == nil) != (want == nil) {
		w.fail("set without a server: want "+class(want), "%v", err)
	}
	if want == nil {
		d.last().Repair = true
		m := d.finish("")
		w.intend(n, m)
		w.commit(n, m)
		w.use("offline")
	}
	w.open()
	w.checkGame(n)
}

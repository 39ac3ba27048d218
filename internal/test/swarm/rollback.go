package swarm

// playOn writes to games after Migrate has rolled them back to a version, and before that version
// starts.
func (w *world) playOn(version int) {
	w.rolledBackTo = version
	defer func() { w.rolledBackTo = 0 }()
	w.startObservers()
	w.awaitRetention() // It may already be removing the records that Migrate has added.
	writes := []string{"append", "append", "append", "update", "save", "undo", "redo", "across", "delete", "fork", "recover", "mark", "wait"}
	if w.on("copies") {
		writes = append(writes, "copy", "copy")
	}
	for range 10 {
		w.do(op{pick(w.rng, writes), w.randomGame(), w.rng.Uint64()})
	}
	w.flush()
	w.maybeCheckAll()
}

// goBack adds the record that ends each write during a rollback.
func (d *draft) goBack() {
	to := d.w.rolledBackTo
	if to == 0 || d.last().Version <= to || d.last().Deleted {
		return
	}
	r := d.add("_replaced", "migrated")
	r.Version, r.Actor, r.Key, r.EndsWrite = to, "", "", true
	d.w.use("playon")
}

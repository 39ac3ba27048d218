package postgres

// Every write leaves an old version of the row of the table state. PostgreSQL keeps them all while
// a snapshot is open, as during pg_dump, and a scan or an index lookup visits each one. So the
// writer's session remembers the address (ctid) of the version that it wrote last, in a setting,
// which is rolled back with a failed transaction.
//
// The address is only a hint. Statements check the same conditions with or without it, and scan the
// table if it leads to no row, as after another session's update.
const (
	hint     = "nullif(current_setting('savepoint.state', true), '')::tid"
	saveHint = "set_config('savepoint.state', ctid::text, false)"

	// atHint is a range, because a lookup by equality does not prune dead versions from the page,
	// so the table would grow even without a snapshot. Before PostgreSQL 14, it scans the table.
	atHint = "ctid BETWEEN " + hint + " AND " + hint

	// stateRow stands for the table state in a FROM clause.
	stateRow = "(SELECT pos, number, writes FROM @.state WHERE " + atHint + " UNION ALL SELECT pos, number, writes FROM @.state LIMIT 1)"

	// lockState locks the row, and returns the last assigned position.
	lockState = "SELECT coalesce((SELECT pos FROM @.state WHERE " + atHint + " FOR UPDATE), (SELECT pos FROM @.state FOR UPDATE))"
)

// updateState returns a WITH clause that applies the assignments to the row of the table state if
// it meets the condition. The clause defines a table with the given name and the columns pos and
// heard, which has one row if so, and is empty otherwise.
func updateState(name, assignments, condition string) string {
	const returning = " RETURNING pos, listened > now() AS heard, " + saveHint
	update := "UPDATE @.state SET " + assignments + " WHERE " + condition
	return `WITH hinted AS (` + update + ` AND ` + atHint + returning + `),
		scanned AS (` + update + ` AND NOT EXISTS (SELECT 1 FROM hinted)` + returning + `),
		` + name + ` AS (SELECT pos, heard FROM hinted UNION ALL SELECT pos, heard FROM scanned LIMIT 1)`
}

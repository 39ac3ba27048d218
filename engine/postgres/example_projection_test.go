package postgres_test

import (
	"context"
	"database/sql"
	"errors"
	"log"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/project"
)

type Match struct{ Winner string }

type Won struct{ Player string }

func (e Won) Apply(m *Match, _ savepoint.Meta) error {
	m.Winner = e.Player
	return nil
}

var matchKind = savepoint.Kind[Match]{Name: "match", Events: savepoint.Events[Match]{"won": Won{}}}

// winnerAfter returns the winner of a match after a record, if the record can change it.
func winnerAfter(r savepoint.AnyRecord) (player string, ok bool) {
	switch e := r.Event.(type) {
	case Won:
		return e.Player, true
	case *savepoint.Replaced[Match]:
		return e.State.Winner, true
	}
	return "", false
}

// The latest row of a game in winners names who has its prize. An undo adds a row without a player.
const ledgerSchema = `
	CREATE TABLE IF NOT EXISTS winners (pos bigint PRIMARY KEY, game text NOT NULL, player text NOT NULL);
	CREATE INDEX IF NOT EXISTS winners_by_game ON winners (game, pos);
	CREATE TABLE IF NOT EXISTS positions (name text PRIMARY KEY, position text NOT NULL);
	INSERT INTO positions VALUES ('prizes', '') ON CONFLICT DO NOTHING`

// ledger is a projection of db into SQL tables.
type ledger struct {
	db  *savepoint.DB
	sql *sql.DB
}

// update calls change with the position up to which the tables are complete, and stores the
// returned position in the same transaction. It first removes rows that a restore has invalidated.
func (l ledger) update(ctx context.Context, change func(tx *sql.Tx, done uint64) (uint64, error)) (position string, err error) {
	tx, err := l.sql.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	defer tx.Rollback()
	// The row lock also excludes a process that has lost its lease and is still in its handler.
	err = tx.QueryRowContext(ctx, `SELECT position FROM positions WHERE name = 'prizes' FOR UPDATE`).Scan(&position)
	var done uint64
	if err == nil && position != "" {
		done, err = l.db.ParsePosition(ctx, position)
	}
	if other, ok := errors.AsType[*savepoint.HistoryError](err); ok {
		done = other.Common
		_, err = tx.ExecContext(ctx, `DELETE FROM winners WHERE pos > $1`, done)
	}
	if err == nil {
		done, err = change(tx, done)
	}
	if err != nil {
		return "", err
	}
	position = l.db.PositionText(done)
	if _, err := tx.ExecContext(ctx, `UPDATE positions SET position = $1 WHERE name = 'prizes'`, position); err != nil {
		return "", err
	}
	return position, tx.Commit()
}

func (l ledger) resume(ctx context.Context) (string, error) {
	return l.update(ctx, func(_ *sql.Tx, done uint64) (uint64, error) { return done, nil })
}

func (l ledger) handle(ctx context.Context, records []savepoint.AnyRecord) error {
	_, err := l.update(ctx, func(tx *sql.Tx, done uint64) (uint64, error) {
		for _, r := range records {
			if player, ok := winnerAfter(r); ok && r.Pos > done {
				_, err := tx.ExecContext(ctx, `INSERT INTO winners SELECT $1, $2, $3::text
					WHERE $3 <> coalesce((SELECT player FROM winners WHERE game = $2 ORDER BY pos DESC LIMIT 1), '')`,
					r.Pos, r.ID, player)
				if err != nil {
					return 0, err
				}
			}
			done = max(done, r.Pos)
		}
		return done, nil
	})
	return err
}

func (l ledger) run(ctx context.Context) error {
	return project.Run(ctx, l.db, "prizes", l.handle, &project.Options{Kinds: []string{"match"}, Resume: l.resume})
}

// The games are in a file, and their prizes are recorded exactly once in SQL tables.
func Example_projection() {
	db, err := savepoint.Open("games.db", nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	if _, err := savepoint.Register(db, matchKind); err != nil {
		log.Fatal(err)
	}
	tables, err := sql.Open("pgx", "postgres://game@db.example/prizes")
	if err == nil {
		_, err = tables.Exec(ledgerSchema)
	}
	if err == nil {
		err = ledger{db, tables}.run(context.Background())
	}
	log.Print(err)
}

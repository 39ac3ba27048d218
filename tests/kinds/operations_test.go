//go:build slow

package kinds_test

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// cardsOf is the kind of docs/CHANGING.md with the state S.
func cardsOf[S any](paid savepoint.Event[S]) savepoint.Kind[S] {
	return savepoint.Kind[S]{Name: "cards", Events: savepoint.Events[S]{"paid": paid}, Unrecorded: true}
}

type (
	cards       struct{ Turn, Gold int }
	coinCards   struct{ Turn, Coins int }
	silverCards struct{ Turn, Gold, Silver int }

	pays       struct{ N int }
	coinPays   struct{ N int }
	silverPays struct{ N int }
	paysNot    struct{ N int }
)

func (e pays) Apply(c *cards, _ savepoint.Meta) error             { c.Gold += e.N; return nil }
func (e coinPays) Apply(c *coinCards, _ savepoint.Meta) error     { c.Coins += e.N; return nil }
func (e silverPays) Apply(c *silverCards, _ savepoint.Meta) error { c.Silver += e.N; return nil }
func (paysNot) Apply(*cards, savepoint.Meta) error                { return errors.New("no purse") }

// TestOperations checks the wording of the errors and the log line that a failed deploy and a
// rollback produce.
func TestOperations(t *testing.T) {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, cardsOf[cards](pays{}), func(s *savepoint.Store[cards]) {
		_, err := s.Append(t.Context(), "game-1", pays{5})
		require.NoError(t, err)
	})
	path, o := at(savepoint.Options{})
	db := dbtest.Open(t, path, o)
	_, err := savepoint.Register(db, cardsOf[coinCards](coinPays{}))
	assert.EqualError(t, err, `savepoint: kind "cards" cannot be registered: the state: the database has the field Gold (int64), but the application does not: `+
		"if it was renamed to Coins, keep the stored name: tag that field `msgpack:\"Gold\"` (unlike an alias, that allows a rollback); "+
		"if it has moved, raise the major version and add a migration; to discard its values, list \"Gold\" in Kind.Without")
	require.NoError(t, db.Close())

	failing := cardsOf[cards](paysNot{})
	failing.Snapshot.Events = 1
	dbtest.Use(t, at, failing, func(s *savepoint.Store[cards]) {
		_, err := s.DeleteSnapshot(t.Context(), "game-1", 1) // the snapshot that Close took
		require.NoError(t, err)
		_, err = s.Load(t.Context(), "game-1")
		require.ErrorIs(t, err, savepoint.ErrProgram)
		assert.EqualError(t, err, `savepoint: load cards "game-1": the application cannot use event 1 of cards "game-1": record 1 (paid): no purse (the data is intact; fix the application)`)
	})

	dbtest.Use(t, at, cardsOf[silverCards](silverPays{}), func(s *savepoint.Store[silverCards]) {
		_, err := s.Append(t.Context(), "game-2", silverPays{5})
		require.NoError(t, err)
	})
	db = dbtest.Open(t, path, o)
	_, err = savepoint.Register(db, cardsOf[cards](pays{}))
	assert.EqualError(t, err, `savepoint: kind "cards" cannot be registered: the state: a newer release has stored the field Silver (int64), which this one lacks: `+
		`to roll back, run "rollback <file.db>" with this binary while the newer release is running, `+
		`or accept the loss with SAVEPOINT_ACCEPT_LOSS_OF='cards:Silver', and keep that set for every start of this release`)
	require.NoError(t, db.Close())
	var log bytes.Buffer
	dbtest.UseWith(t, at, savepoint.Options{AcceptLossOf: []string{"cards:Silver"}, Logger: slog.New(slog.NewTextHandler(&log, nil))}, cardsOf[cards](pays{}), func(*savepoint.Store[cards]) {})
	_, line, _ := bytes.Cut(log.Bytes(), []byte("level=WARN"))
	line, _, _ = bytes.Cut(line, []byte("\n"))
	assert.Equal(t, ` msg="this release lacks a stored field, so machines lose the field at their next write" kind=cards field=Silver type=int64`+
		` accepted="AcceptLossOf is set" effect="replays are wrong if the newer Apply used it"`, string(line))
}

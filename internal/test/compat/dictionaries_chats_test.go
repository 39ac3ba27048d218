package compat_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
)

// The files dictionaries.db.gz and dictionaries-encrypted.db.gz were written by the code in this
// file, compiled against commit 012782b3, which compressed snapshots with dictionaries. Each game
// has storedLines moves. The game "0" of the kind with a log was then compacted up to compactedAt,
// so the spare copy of its base needs a dictionary too. The encrypted file uses key 1.
const (
	chatGames   = 5
	storedLines = 24
	compactedAt = 12
)

// chat is a state of which all games have many bytes in common.
type chat struct {
	Rules string
	Lines []string
}

type said struct{ Line string }

func (e said) Apply(c *chat, _ savepoint.Meta) error {
	c.Rules = "be polite to the other players, and do not reveal the cards of your partner"
	c.Lines = append(c.Lines, e.Line)
	return nil
}

func lineOf(game, seq int) said { return said{fmt.Sprintf("line %d of game %d", seq, game)} }

// chatAt returns the state of a game after a number of moves.
func chatAt(game, seq int) (c chat) {
	for i := range seq {
		lineOf(game, i+1).Apply(&c, savepoint.Meta{})
	}
	return c
}

// chats is a database with one kind that has a log, and one that has only snapshots.
type chats struct {
	db             *savepoint.DB
	logged, latest *savepoint.Store[chat]
}

func openChats(t *testing.T, path string, o savepoint.Options) chats {
	t.Helper()
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	register := func(name string, strategy savepoint.Strategy) *savepoint.Store[chat] {
		s, err := savepoint.Register(db, savepoint.Kind[chat]{
			Name: name, Strategy: strategy, Events: savepoint.Events[chat]{"said": said{}}, Unrecorded: true,
			Snapshot: savepoint.SnapshotPolicy{Events: 3, Every: -1, Keep: -1, OnClose: savepoint.Off},
		})
		require.NoError(t, err)
		return s
	}
	return chats{db, register("logged", savepoint.Hybrid), register("latest", savepoint.SnapshotOnly)}
}

// play makes the moves after+1 to last in each game.
func (c chats) play(t *testing.T, after, last int) {
	t.Helper()
	for seq := after + 1; seq <= last; seq++ {
		for game := range chatGames {
			for _, s := range []*savepoint.Store[chat]{c.logged, c.latest} {
				_, err := s.Append(t.Context(), fmt.Sprint(game), lineOf(game, seq))
				require.NoError(t, err)
			}
		}
	}
}

// onlyKeys supplies the keys with the given IDs. The last one is the current key.
type onlyKeys []uint32

func (k onlyKeys) Current() (encryption.Key, error) { return k.Key(k[len(k)-1]) }

func (k onlyKeys) Key(id uint32) (encryption.Key, error) {
	for _, have := range k {
		if have == id {
			return encryption.NewKey(id, bytes.Repeat([]byte{byte(id)}, encryption.SecretLen))
		}
	}
	return encryption.Key{}, fmt.Errorf("no key %d", id)
}

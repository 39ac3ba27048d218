// Package compat writes and checks the databases in testdata/compat. [Play] fills a database with
// everything that an application can store, and [Games.Holds] describes its contents. Each database
// is kept with the description from the release that wrote it, and every later release must produce
// the same description. The command in the subdirectory write creates the files.
//
// This package and that command are compiled against the release that writes the files, so they use
// only what 0.9.0 has.
package compat

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/project/leaderboard"
)

// These are the names in a database's directory. Of the first group, only File always exists.
const (
	File     = "games.db"
	Archive  = File + ".archive"
	KeyFile  = "encryption.keys"
	KeyStore = "machine-keys"
	Mirror   = "mirror"
	Backup   = "backup"
	Location = "location" // the directory that Options.Backup.URL names

	Now        = "holds.json"      // the result of Holds
	Unarchived = "unarchived.json" // the same after Unarchive, if there was an archive
	Position   = "position.txt"    // the feed reader's position, as it would store it outside the database
)

// Copy copies a database directory from testdata/compat to dir.
func Copy(dir string, from fs.FS) error {
	if err := os.CopyFS(dir, from); err != nil {
		return err
	}
	if err := os.Chmod(filepath.Join(dir, KeyFile), 0o600); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Options returns the options for opening the database in dir, with whichever archive, keys, mirror
// and backup exist next to it. If Location exists, the backup and the key store are given as URLs,
// and the file may be missing.
func Options(dir string) *savepoint.Options {
	there := func(name string) (path string, ok bool) {
		path = filepath.Join(dir, name)
		_, err := os.Stat(path)
		return path, err == nil
	}
	o := &savepoint.Options{MustExist: true}
	if path, ok := there(Archive); ok {
		o.Archive = archive.Dir(path)
	}
	if path, ok := there(KeyFile); ok {
		o.Encryption = encryption.File(path)
	}
	if path, ok := there(KeyStore); ok {
		o.KeyStore = keystore.Dir(path)
	}
	if path, ok := there(Mirror); ok {
		o.Mirrors = []mirror.Mirror{mirror.Dir(path)}
	}
	if path, ok := there(Backup); ok {
		o.Backup.Directory = path
	}
	if path, ok := there(Location); ok {
		o.MustExist, o.Backup.URL = false, fileURL(path)
		if path, ok := there(KeyStore); ok {
			o.KeyStore, o.KeyStoreURL = nil, fileURL(path)
		}
	}
	return o
}

// fileURL returns the URL of an absolute path.
func fileURL(path string) string {
	return (&url.URL{Scheme: "file", Path: "/" + strings.TrimPrefix(filepath.ToSlash(path), "/")}).String()
}

// Table is a state with fields of many different types.
type Table struct {
	Phase   string
	Turn    int
	Players []*Player
	Scores  map[string]int
	Seats   map[int]string
	Deck    []byte
	Pot     float64
	Since   time.Time
	Winner  *Player
	Last    any
	Notes   savepoint.Doc
	Rounds  [2][]uint8
}

// Player is a part of a Table.
type Player struct {
	Name  string
	Cards []string
	Ready bool
}

type (
	joined struct{ Name string }
	played struct {
		Card   string
		Points int
		Extra  map[string]any
	}
	ended struct{}
)

func (e joined) Check(t *Table, _ savepoint.Meta) error {
	if t.Phase != "" && t.Phase != "open" {
		return errors.New("the game has begun")
	}
	return nil
}

func (e joined) Apply(t *Table, m savepoint.Meta) error {
	if t.Phase == "" {
		*t = Table{Phase: "open", Since: m.Time, Scores: map[string]int{}, Seats: map[int]string{}, Notes: savepoint.Doc{"made by": m.Actor}}
	}
	t.Seats[len(t.Players)] = e.Name
	t.Players = append(t.Players, &Player{Name: e.Name})
	return nil
}

func (e played) Apply(t *Table, m savepoint.Meta) error {
	if len(t.Players) == 0 {
		return errors.New("nobody plays")
	}
	p := t.Players[t.Turn%len(t.Players)]
	p.Cards, p.Ready = append(p.Cards, e.Card), true
	t.Phase = "turn"
	t.Turn++
	t.Scores[p.Name] += e.Points
	t.Pot += float64(e.Points) / 4
	t.Deck = append(t.Deck, byte(m.Seq))
	t.Last = e.Extra
	t.Rounds[t.Turn%2] = append(t.Rounds[t.Turn%2], uint8(t.Turn))
	t.Notes["at"] = m.Time
	return nil
}

func (ended) Apply(t *Table, _ savepoint.Meta) error {
	t.Phase = "over"
	t.Winner = &Player{Name: t.Players[0].Name, Cards: slices.Clone(t.Players[0].Cards)}
	return nil
}

func tableKind(name string, st savepoint.Strategy) savepoint.Kind[Table] {
	return savepoint.Kind[Table]{
		Name: name, Strategy: st, Revisions: savepoint.SemanticRevisions,
		Events:     savepoint.Events[Table]{"joined": joined{}, "played": played{}, "ended": ended{}},
		Unrecorded: true,
		Phase:      func(t *Table) string { return t.Phase },
		Legal:      map[string][]string{"": {"open"}, "open": {"turn"}, "turn": {"over"}},
		Final:      []string{"over"},
		Snapshot:   savepoint.SnapshotPolicy{Events: 6, Keep: 4},
	}
}

// Coins is the state of a purse in version 1.
type Coins struct {
	Owner string
	Coins int
}

type earned struct{ Coins int }

func (e earned) Apply(c *Coins, m savepoint.Meta) error {
	c.Owner, c.Coins = m.ID, c.Coins+e.Coins
	return nil
}

// Purse is the state of a purse in version 2.
type Purse struct {
	Owner string
	Metal map[string]int
}

type paid struct {
	Metal  string
	Amount int
}

func (e paid) Apply(p *Purse, m savepoint.Meta) error {
	if p.Metal == nil {
		p.Metal = map[string]int{}
	}
	p.Owner, p.Metal[e.Metal] = m.ID, p.Metal[e.Metal]+e.Amount
	return nil
}

func roomKind() savepoint.Kind[savepoint.Doc] {
	k := document.Kind("room")
	k.Unrecorded = true
	return k
}

var oldPurse = savepoint.Kind[Coins]{Name: "purse", Events: savepoint.Events[Coins]{"earned": earned{}}, Unrecorded: true, Snapshot: savepoint.SnapshotPolicy{Events: 4}}

var newPurse = savepoint.Kind[Purse]{
	Name: "purse", Version: savepoint.V(2, 0, 0), Events: savepoint.Events[Purse]{"paid": paid{}}, Unrecorded: true, Snapshot: savepoint.SnapshotPolicy{Events: 4},
	Migrations: []savepoint.Migration{
		{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Up: savepoint.StructMigration(func(c Coins) (Purse, error) {
			if c.Owner == "" {
				return Purse{}, nil
			}
			return Purse{Owner: c.Owner, Metal: map[string]int{"gold": c.Coins}}, nil
		}), Down: savepoint.StructMigration(func(p Purse) (Coins, error) { return Coins{Owner: p.Owner, Coins: p.Metal["gold"]}, nil })},
		{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Event: "earned", Rename: "paid",
			Up: savepoint.StructMigration(func(e earned) (paid, error) { return paid{"gold", e.Coins}, nil })},
	},
}

// Games is a database with its registered kinds.
type Games struct {
	DB    *savepoint.DB
	Board *leaderboard.Board // of the bouts

	// The *stores. With that type, each package that uses Games would compile all of them again.
	stores any
}

func storesOf(g *Games) *stores { return g.stores.(*stores) }

type stores struct {
	tables  []*savepoint.Store[Table] // one per strategy, plus an erasable kind if there is a key store
	rooms   *savepoint.Store[savepoint.Doc]
	purses  *savepoint.Store[Purse]
	matches *savepoint.Store[Match]
	duels   *savepoint.Store[Duel]
	realms  *keep.Store[Realm]
	bouts   *savepoint.Store[Bout]
	scores  *savepoint.Store[leaderboard.Score]
	markers *savepoint.Store[leaderboard.Marker]
}

// Open opens the database in dir. A nil o means Options(dir).
func Open(dir string, o *savepoint.Options) (*Games, error) {
	if o == nil {
		o = Options(dir)
	}
	db, err := savepoint.Open(filepath.Join(dir, File), o)
	if err != nil {
		return nil, err
	}
	g, err := Register(db, o.KeyStore != nil || o.KeyStoreURL != "")
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return g, nil
}

// Register registers the kinds with db.
func Register(db *savepoint.DB, erasable bool) (*Games, error) {
	g := &Games{DB: db, stores: new(stores)}
	if err := g.registerTables(erasable); err != nil {
		return nil, err
	}
	var err, err2, err3, err4, err5 error
	storesOf(g).rooms, err = savepoint.Register(db, roomKind())
	storesOf(g).purses, err2 = savepoint.Register(db, newPurse)
	storesOf(g).matches, err3 = savepoint.Register(db, matchKind)
	storesOf(g).realms, err4 = keep.Register(db, realmKind)
	storesOf(g).duels, err5 = savepoint.Register(db, newDuel)
	return g, errors.Join(err, err2, err3, err4, err5, g.registerBouts())
}

func (g *Games) registerTables(erasable bool) error {
	for _, st := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned} {
		s, err := savepoint.Register(g.DB, tableKind(fmt.Sprint("table ", st), st))
		if err != nil {
			return err
		}
		storesOf(g).tables = append(storesOf(g).tables, s)
	}
	if !erasable {
		return nil
	}
	k := tableKind("secret table", savepoint.Hybrid)
	k.Erasable = true
	s, err := savepoint.Register(g.DB, k)
	storesOf(g).tables = append(storesOf(g).tables, s)
	return err
}

// Purge purges a machine of one of the Table kinds.
func (g *Games) Purge(ctx context.Context, kind, id string) error {
	for _, s := range storesOf(g).tables {
		if s.Kind() == kind {
			return s.Purge(ctx, id)
		}
	}
	return fmt.Errorf("no kind %q", kind)
}

package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/report"
)

// settingsFile writes a settings file and sets an environment variable.
func settingsFile(text string) (path string, remove func()) {
	dir, err := os.MkdirTemp("", "settings")
	must(err)
	path = filepath.Join(dir, "savepoint.json")
	must(os.WriteFile(path, []byte(text), 0o600))
	must(os.Setenv("CACHE_SIZE", "2000"))
	return path, func() { must(errors.Join(os.Unsetenv("CACHE_SIZE"), os.RemoveAll(dir))) }
}

// Settings come from a file, then from the environment, and then from the application.
func ExampleFromFile() {
	path, remove := settingsFile(`{"snapshot": {"max_per_state": 5}, "cache": {"size": 1000}}`)
	defer remove()

	opts, err := savepoint.FromFile(path, nil)
	must(err)
	opts, err = savepoint.FromEnv(opts) // CACHE_SIZE=2000
	must(err)
	opts.MaxEvent = 4096
	for line := range strings.Lines(opts.Sources()) {
		if strings.HasPrefix(line, "MaxEvent") || strings.HasPrefix(line, "Cache.Machines") || strings.HasPrefix(line, "Strategy") {
			fmt.Println(strings.Join(strings.Fields(line), " "))
		}
	}
	// Output:
	// Strategy hybrid default
	// MaxEvent 4096 program
	// Cache.Machines 2000 variable CACHE_SIZE
}

// Hooks are called after the fact: here, after a write has become durable or was refused.
func ExampleHooks() {
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{{
		Committed: func(w report.Write) {
			for _, ev := range w.Events {
				fmt.Printf("%s %s: %s, %s -> %s\n", w.Kind, w.ID, ev.Name, ev.From, ev.To)
			}
		},
		Refused: func(w report.Write) { fmt.Println(w.Err) },
	}}})
	if err != nil {
		log.Fatal(err)
	}
	games, err := savepoint.Register(db, gameKind())
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	_, _ = games.Append(ctx, "g-1", Played{Seat: 0, Card: "7H"})
	_, _ = games.Append(ctx, "g-1", Played{Seat: 0, Card: "8H"})
	_, _ = games.Append(ctx, "g-1", Ended{})
	if err := db.Close(); err != nil { // Close waits for the hooks
		log.Fatal(err)
	}
	// Output:
	// game g-1: played, turn -> turn
	// savepoint: seat 0 is not to play
	// game g-1: ended, turn -> over
}

// Health is meant for monitoring. Package monitor reports it to load balancers.
func ExampleDB_Health() {
	db, _ := openGames()
	defer db.Close()
	health := db.Health()
	fmt.Println(health.Status)
	for _, reason := range health.Reasons {
		fmt.Println(reason.Text)
	}
	// Output: good
}

// A database is encrypted with keys from a file, and its key is rotated while it is in use.
func ExampleDB_Rekey() {
	dir, err := os.MkdirTemp("", "keys")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	keys := filepath.Join(dir, "savepoint.keys")
	first := "1 " + strings.Repeat("5a", encryption.SecretLen) + "\n" // in production: openssl rand -hex 32
	if err := os.WriteFile(keys, []byte(first), 0o600); err != nil {
		log.Fatal(err)
	}
	db, err := savepoint.Open(filepath.Join(dir, "games.db"), &savepoint.Options{Encryption: encryption.File(keys)})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, gameKind())
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	_, _ = games.Append(ctx, "g-1", Played{Seat: 0, Card: "7H"})

	second := "2 " + strings.Repeat("c3", encryption.SecretLen) + "\n"
	if err := os.WriteFile(keys, []byte(first+second), 0o600); err != nil {
		log.Fatal(err)
	}
	use, err := db.Rekey(ctx)
	for _, u := range use {
		fmt.Println("the file needs key", u.Key)
	}
	game, _ := games.Load(ctx, "g-1")
	fmt.Println(game.Value.Table, err)
	// Output:
	// the file needs key 2
	// [7H] <nil>
}

// Buckets reports what takes up the space in a file.
func ExampleDB_Buckets() {
	ctx := context.Background()
	db, games := openGames() // in memory; a file also reports pages
	defer db.Close()
	for i := range 10 {
		if _, err := games.Append(ctx, fmt.Sprint("g-", i), Played{Card: "7 of hearts"}); err != nil {
			log.Fatal(err)
		}
	}
	usage, err := db.Buckets(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, b := range usage.Buckets {
		fmt.Printf("%s: %d entries\n", b.Name, b.Entries)
	}
	fmt.Printf("%d pages, %d of them free\n", usage.Pages, usage.FreePages)
	// Output:
	// events: 10 entries
	// machines: 10 entries
	// notes: 3 entries
	// snapshots: 10 entries
	// 0 pages, 0 of them free
}

// Stats returns counters for an operator.
func ExampleDB_Stats() {
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	s := db.Stats()
	fmt.Println(s.Machines, "machine,", s.Operations["append"].Count, "appends,", s.Refused, "refused")
	// Output: 1 machine, 2 appends, 0 refused
}

// A backup is taken while the games continue. To restore it, copy it to the path of the database
// and open it.
func ExampleDB_BackupFile() {
	dir, err := os.MkdirTemp("", "backup")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	db, err := savepoint.Open(filepath.Join(dir, "games.db"), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, gameKind())
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	_, _ = games.Append(ctx, "g-1", Played{Seat: 0, Card: "7H"})
	if _, err := db.BackupFile(ctx, filepath.Join(dir, "backup.db")); err != nil {
		log.Fatal(err)
	}

	backup, err := savepoint.Open(filepath.Join(dir, "backup.db"), &savepoint.Options{ReadOnly: true})
	if err != nil {
		log.Fatal(err)
	}
	defer backup.Close()
	old, err := savepoint.Register(backup, gameKind())
	if err != nil {
		log.Fatal(err)
	}
	game, err := old.Load(ctx, "g-1")
	fmt.Println(game.Value.Table, err)
	// Output: [7H] <nil>
}

// A backup is taken every day, and overwritten a week later.
func ExampleDB_BackupFile_daily() {
	dir, err := os.MkdirTemp("", "games") // the backups belong on another disk, or another machine
	must(err)
	defer os.RemoveAll(dir)
	db, err := savepoint.Open(filepath.Join(dir, "games.db"), nil)
	must(err)
	defer db.Close()
	daily := func(now time.Time) {
		if _, err := db.BackupFile(context.Background(), filepath.Join(dir, "games-"+now.Weekday().String()+".db")); err != nil {
			log.Print("no backup today: ", err)
		}
	}
	daily(time.Date(2030, 1, 7, 4, 0, 0, 0, time.UTC)) // in a server: for now := range time.Tick(24 * time.Hour) { daily(now) }

	files, err := filepath.Glob(filepath.Join(dir, "games-*"))
	fmt.Println(len(files), filepath.Base(files[0]), err)
	// Output: 1 games-Monday.db <nil>
}

// A tool such as cp or rsync copied the file while games were being played. AdoptCopy turns the
// copy into a database and reports which point in time it shows.
func ExampleAdoptCopy() {
	db, path := gamesInFile()
	defer os.RemoveAll(filepath.Dir(path))
	defer db.Close()
	copied := path + ".copy"
	if err := exec.Command("cp", path, copied).Run(); err != nil {
		log.Fatal(err)
	}
	report, err := savepoint.AdoptCopy(copied)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(report.Complete, report.Machines)
	// Output: true 1
}

// Nothing is written to the file while the function runs, so any tool can copy it.
func ExampleDB_Pause() {
	db, path := gamesInFile()
	defer os.RemoveAll(filepath.Dir(path))
	defer db.Close()
	copied := path + ".copy"
	err := db.Pause(context.Background(), func() error {
		return exec.Command("cp", path, copied).Run()
	})
	if err != nil {
		log.Fatal(err)
	}
	backup, err := savepoint.Open(copied, &savepoint.Options{ReadOnly: true})
	if err != nil {
		log.Fatal(err)
	}
	defer backup.Close()
	fmt.Println(backup.Stats().Machines)
	// Output: 1
}

// Scores is a game with a scoring bug: Won awarded only half of the points.
type Scores struct{ Gold int }

type Won struct{ Gold int }

var share = 2 // the bug; the correct value is 1

func (e Won) Apply(s *Scores, _ savepoint.Meta) error { s.Gold += e.Gold / share; return nil }

// A release had a bug in an Apply. The fixed release rebuilds the games from their events.
func ExampleStore_Rebuild() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	must(err)
	defer db.Close()
	games, err := savepoint.Register(db, savepoint.Kind[Scores]{Name: "scores", Events: savepoint.Events[Scores]{"won": Won{}}})
	must(err)
	for _, id := range []string{"g-1", "g-2"} {
		for range 3 {
			_, err := games.Append(ctx, id, Won{Gold: 10})
			must(err)
		}
	}
	share = 1 // the fixed release starts
	for _, dry := range []bool{true, false} {
		for g, err := range games.List(ctx, savepoint.ListOptions{}) {
			must(err)
			options := savepoint.RebuildOptions{DryRun: dry, Reason: "half of the gold was missing"}
			rep, err := games.Rebuild(ctx, g.ID, options)
			if errors.Is(err, savepoint.ErrCompacted) { // Some of its moves are archived.
				_, err = games.Unarchive(ctx, g.ID)
				must(err)
				rep, err = games.Rebuild(ctx, g.ID, options)
			}
			must(err)
			fmt.Println(g.ID, rep.Differences, "record", rep.Rebuilt)
		}
	}
	// Output:
	// g-1 [Gold: 15 != 30] record 0
	// g-2 [Gold: 15 != 30] record 0
	// g-1 [Gold: 15 != 30] record 4
	// g-2 [Gold: 15 != 30] record 4
}

// A snapshot keeps a state under a name, and a game can return to it.
func ExampleStore_Snapshot() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	half, err := games.Snapshot(ctx, "g-1", savepoint.Tag("half time"))
	must(err)
	playGame(games, "g-1", "TH")
	for info, err := range games.Snapshots(ctx, "g-1", savepoint.SnapshotRange{Tag: "half time"}) {
		must(err)
		fmt.Println(info.Seq, info.Phase)
	}
	_, err = games.Recover(ctx, "g-1", savepoint.RecoverOptions{To: savepoint.AtSnapshot(half.Seq)})
	must(err)
	st, err := games.Load(ctx, "g-1")
	must(err)
	fmt.Println(st.Value.Table)
	// Output:
	// 2 turn
	// [7H 9H]
}

// A game is rolled back to the point before a mistake. The later records stay in its history.
func ExampleStore_Recover() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH")
	_, err := games.Mark(ctx, "g-1", 3, errors.New("the card was not dealt"))
	must(err)
	rep, err := games.Recover(ctx, "g-1", savepoint.RecoverOptions{To: savepoint.BeforeError(), Reason: "a card from nowhere"})
	must(err)
	fmt.Println(rep.Status == report.Restored, "to the state after move", rep.Seq)
	st, err := games.Load(ctx, "g-1")
	must(err)
	fmt.Println(st.Value.Table)
	// Output:
	// true to the state after move 2
	// [7H 9H]
}

// A replay of all events is compared with what is stored.
func ExampleStore_Verify() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	rep, err := games.Verify(ctx, "g-1")
	must(err)
	fmt.Println(rep.OK(), rep.Events, "events")
	// Output: true 2 events
}

// RecoverAll rebuilds every machine, as a server does after a crash.
func ExampleDB_RecoverAll() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H")
	playGame(games, "g-2", "9H")
	rep, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{})
	must(err)
	fmt.Println(rep.Machines, "machines,", rep.Healthy, "healthy,", len(rep.Failed), "failed")
	// Output: 2 machines, 2 healthy, 0 failed
}

// With a backup URL, a server on an empty disk continues where the last one stopped.
func ExampleOpen_backupURL() {
	elsewhere, err := os.MkdirTemp("", "backup")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(elsewhere)
	url := "file:///" + strings.TrimPrefix(filepath.ToSlash(elsewhere), "/") // or s3://studio/games

	for range 2 {
		disk, err := os.MkdirTemp("", "disk")
		if err != nil {
			log.Fatal(err)
		}
		db, err := savepoint.Open(filepath.Join(disk, "games.db"), &savepoint.Options{Backup: backup.Options{URL: url}})
		if err != nil {
			log.Fatal(err)
		}
		games, err := savepoint.Register(db, document.Kind("games"))
		if err != nil {
			log.Fatal(err)
		}
		head, err := games.Append(context.Background(), "g-1", document.Transition{Action: "play"})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("move", head.Seq)
		if err := db.Close(); err != nil {
			log.Fatal(err)
		}
		os.RemoveAll(disk) // The host is lost.
	}
	// Output:
	// move 1
	// move 2
}

func ExampleMigration_documents() {
	addStake := savepoint.Migration{
		From: savepoint.V(2, 0, 0), To: savepoint.V(2, 1, 0),
		Up:   func(d savepoint.Doc) (savepoint.Doc, error) { d["Stake"] = 5; return d, nil },
		Down: func(d savepoint.Doc) (savepoint.Doc, error) { delete(d, "Stake"); return d, nil },
	}
	err := savepoint.CheckMigration(addStake, savepoint.Doc{"Turn": 0, "Moves": 2})
	fmt.Println(err)
	// Output: <nil>
}

// In a new version of the application, the state has an additional field, whose value is derived
// from an existing one.
func ExampleStructMigration() {
	type oldGame struct{ Moves int }
	type newGame struct{ Moves, Rounds int }
	m := savepoint.Migration{
		From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
		Up:   savepoint.StructMigration(func(o oldGame) (newGame, error) { return newGame{o.Moves, o.Moves / 2}, nil }),
		Down: savepoint.StructMigration(func(n newGame) (oldGame, error) { return oldGame{n.Moves}, nil }),
	}
	fmt.Println(savepoint.CheckMigration(m, savepoint.Doc{"Moves": 7})) // in the application's tests
	d, err := m.Up(savepoint.Doc{"Moves": int64(7)})
	fmt.Println(d["Rounds"], err)
	// Output:
	// <nil>
	// 3 <nil>
}

// All machines of a kind are migrated to its current version before they are used.
func ExampleStore_Migrate() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "games")
	must(err)
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "games.db")
	for _, version := range []savepoint.Version{savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)} {
		kind := gameKind()
		kind.Version = version
		if version.Major == 2 {
			kind.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: version,
				Up: func(d savepoint.Doc) (savepoint.Doc, error) { d["Turn"] = 1; return d, nil }}}
		}
		db, err := savepoint.Open(path, nil)
		must(err)
		games, err := savepoint.Register(db, kind)
		must(err)
		if version.Major == 1 {
			playGame(games, "g-1", "7H", "9H")
		}
		rep, err := games.Migrate(ctx, savepoint.MigrateOptions{})
		must(err)
		st, err := games.Load(ctx, "g-1")
		must(err)
		fmt.Println(st.Version, "migrated:", rep.Migrated, "turn:", st.Value.Turn)
		must(db.Close())
	}
	// Output:
	// 1.0.0 migrated: 0 turn: 0
	// 2.0.0 migrated: 1 turn: 1
}

// keptEngine is an engine that outlives its database, as a file does.
type keptEngine struct{ *memory.Engine }

func (keptEngine) Close() error { return nil }

// A new version must be rolled back, but its migration has no Down. Each game is restored to its
// state from before the migration.
func ExampleStore_Migrate_restore() {
	ctx := context.Background()
	file := &savepoint.Options{Engine: keptEngine{memory.New()}}
	db, err := savepoint.Open("games", file)
	must(err)
	old, err := savepoint.Register(db, gameKind())
	must(err)
	playGame(old, "g-1", "7H", "9H")
	playGame(old, "g-2", "7S")
	must(db.Close())

	k := gameKind() // the new version
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}}
	db, err = savepoint.Open("games", file)
	must(err)
	defer db.Close()
	games, err := savepoint.Register(db, k)
	must(err)
	_, err = games.Migrate(ctx, savepoint.MigrateOptions{})
	must(err)
	_, err = games.Append(ctx, "g-2", Played{Seat: 1, Card: "TS"})
	must(err)

	back := savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true, DryRun: true}
	rep, err := games.Migrate(ctx, back)
	must(err)
	for _, c := range rep.Changes {
		fmt.Println(c.ID, "back to record", c.Restored, "takes back", c.TakenBack)
	}
	var loss *savepoint.LossError
	if errors.As(errors.Join(rep.Failed...), &loss) {
		fmt.Println("left alone without TakeBack:", loss.ID)
	}
	back.DryRun, back.TakeBack = false, true
	rep, err = games.Migrate(ctx, back)
	must(err)
	fmt.Println(rep.Migrated, "games back in version", rep.To)
	// Output:
	// g-1 back to record 2 takes back 0
	// g-2 back to record 1 takes back 1
	// left alone without TakeBack: g-2
	// 2 games back in version 1.0.0
}

type Wallet struct{ Gold int }

// Earned is the event of the current release.
type Earned struct{ Gold int }

func (e Earned) Apply(w *Wallet, _ savepoint.Meta) error { w.Gold += e.Gold; return nil }

// EarnedAfterTax is the same event in the next release, which changes Apply without a migration.
type EarnedAfterTax struct{ Gold int }

func (e EarnedAfterTax) Apply(w *Wallet, _ savepoint.Meta) error { w.Gold += e.Gold - 1; return nil }

// With Recorded, the past stays as it was played, and only later moves get a changed rule.
func ExampleKind_recorded() {
	ctx := context.Background()
	file := keptEngine{memory.New()} // stands in for a file
	start := func(version savepoint.Version, earned savepoint.Event[Wallet]) *savepoint.Store[Wallet] {
		db, err := savepoint.Open("games", &savepoint.Options{Engine: file})
		must(err)
		wallets, err := savepoint.Register(db, savepoint.Kind[Wallet]{
			Name:     "wallet",
			Version:  version,
			Events:   savepoint.Events[Wallet]{"earned": earned},
			Recorded: true,
		})
		must(err)
		return wallets
	}

	wallets := start(savepoint.V(1, 0, 0), Earned{})
	for range 2 {
		_, err := wallets.Append(ctx, "ann", Earned{Gold: 10})
		must(err)
	}
	must(wallets.DB().Close())

	wallets = start(savepoint.V(1, 1, 0), EarnedAfterTax{}) // The next release takes a tax of 1.
	defer wallets.DB().Close()
	head, err := wallets.Append(ctx, "ann", EarnedAfterTax{Gold: 10})
	must(err)
	for seq := uint64(1); seq <= head.Seq; seq++ {
		then, err := wallets.At(ctx, "ann", savepoint.AtSeq(seq))
		must(err)
		fmt.Println(then.Value.Gold)
	}
	// Output:
	// 10
	// 20
	// 29
}

// A new release replays the games in play before it is deployed.
func ExampleDB_Rehearse() {
	ctx := context.Background()
	file := keptEngine{memory.New()} // stands in for a backup file
	db, err := savepoint.Open("games", &savepoint.Options{Engine: file})
	must(err)
	wallets, err := savepoint.Register(db, savepoint.Kind[Wallet]{Name: "wallet", Events: savepoint.Events[Wallet]{"earned": Earned{}}})
	must(err)
	_, err = wallets.Append(ctx, "ann", Earned{Gold: 10})
	must(err)
	must(db.Close())

	// The next release:
	db, err = savepoint.Open("games", &savepoint.Options{Engine: file, ReadOnly: true})
	must(err)
	defer db.Close()
	_, err = savepoint.Register(db, savepoint.Kind[Wallet]{Name: "wallet", Events: savepoint.Events[Wallet]{"earned": EarnedAfterTax{}}})
	must(err)
	fmt.Println(db.Rehearse(ctx))
	// Output:
	// savepoint: rehearse: the application fails on stored data: 1 problem:
	// 	wallet "ann": record 1 (earned): a replay differs from the stored snapshot 1 (they last matched at record 0): Gold: 9 != 10 (events since the last stored state: earned); what to do: if a rule was changed on purpose, raise the minor version; otherwise make Apply and Phase give their old results for stored events; if the stored results are wrong, see "The games are wrong" in docs/DEPLOYING.md
}

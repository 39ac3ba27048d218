//go:build slow

package read_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

//lint:file-ignore SA1019 MigrateOptions.Restore and TakeBack must keep working.

// A market is a database whose machines trade. Its clock moves only when a test turns it.
type market struct {
	*savepoint.Store[trail]
	t     *testing.T
	clock *dbtest.Clock
	log   bytes.Buffer
}

func inMemory() dbtest.Place { return dbtest.OnEngine(faulty.NewMemory(faulty.KeepOpen())) }

func openMarket(t *testing.T, at dbtest.Place, major uint16) *market {
	m := &market{t: t, clock: dbtest.NewClock()}
	logger := slog.New(slog.NewTextHandler(&m.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	path, o := at(savepoint.Options{Now: m.clock.Now, Logger: logger, NoVerify: true})
	m.Store = dbtest.OpenKind(t, path, *o, trailKind(major))
	return m
}

// play runs the words of a script. A word is a write with one record for each of its letters, to
// the machine of that name. "+" turns the clock, and "-a" purges a.
func (m *market) play(script string) {
	for word := range strings.FieldsSeq(script) {
		switch word[0] {
		case '+':
			m.clock.Turn(time.Millisecond)
		case '-':
			require.NoError(m.t, m.Purge(m.t.Context(), word[1:]))
		default:
			require.NoError(m.t, m.each(word, func(g *savepoint.Machine[trail]) error { return g.Append(trodden{}) }))
		}
	}
}

// each calls fn in one transaction for the machine of each letter.
func (m *market) each(letters string, fn func(*savepoint.Machine[trail]) error) error {
	return m.DB().Update(m.t.Context(), func(tx *savepoint.Tx) error {
		for _, id := range letters {
			g, err := m.In(tx, string(id))
			if err == nil {
				err = fn(g)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// recover returns the report's count and names, as in "2 bc". The dry run must agree, and the
// recovery must need TakeBack exactly if the count is not zero.
func (m *market) recover(id string, seq uint64) string {
	o := savepoint.RecoverOptions{To: savepoint.AtSeq(seq), DryRun: true}
	dry, err := m.Recover(m.t.Context(), id, o)
	require.NoError(m.t, err)
	o.DryRun = false
	rep, err := m.Recover(m.t.Context(), id, o)
	if dry.Joint > 0 {
		require.ErrorAs(m.t, err, new(*savepoint.LossError))
		o.TakeBack = true
		rep, err = m.Recover(m.t.Context(), id, o)
	}
	require.NoError(m.t, err)
	assert.Equal(m.t, rep.Joint > 0, strings.Contains(rep.String(), "transaction"), rep)
	assert.Equal(m.t, []any{dry.Joint, dry.Others, dry.Head}, []any{rep.Joint, rep.Others, rep.Head})
	names := strings.ReplaceAll(strings.Join(rep.Others, ""), "trail/", "")
	return strings.TrimSpace(fmt.Sprint(rep.Joint, " ", names))
}

// refused checks that an Update was refused because of a split, and names exactly the given others.
func (m *market) refused(err error, id, others string) {
	m.t.Helper()
	require.ErrorIs(m.t, err, savepoint.ErrRefused)
	loss, ok := errors.AsType[*savepoint.LossError](err)
	require.True(m.t, ok, err)
	_, named, _ := strings.Cut(loss.Why.Error(), "including ")
	named, _, _ = strings.Cut(named, ", so ")
	assert.Equal(m.t, []string{id, others}, []string{loss.ID, named})
}

// warnings closes the database, and returns its warnings about transactions.
func (m *market) warnings() (all []string) {
	require.NoError(m.t, m.DB().Close())
	for line := range strings.Lines(m.log.String()) {
		if strings.Contains(line, "of a transaction") {
			all = append(all, line)
		}
	}
	return all
}

func TestRecover_NamesOnlyTheOtherSides(t *testing.T) {
	paged := "a " + strings.Repeat("b", 40) + "a"
	for script, want := range map[string]string{ // Machine a returns to its first record.
		"a a bc a":          "0",
		"a ab":              "1 b",
		"a bbaa x":          "2 b",
		"a abc x":           "1 bc",
		"a bac x":           "1 bc",
		"a ab x ca":         "2 bc",
		"a + xy + ab + yz":  "1 b",
		"a + xy + bca + yz": "1 bc",
		"a xy ab":           "1 b",
		"a ba xy":           "1 b",
		"a xy ab vw":        "1 b",
		"a xya bvw":         "1 xy",
		"a abcd":            "1 bcd",
		"a xy bca vw -y -c": "1 b",
		"a b b + bxa -x":    "1 b",
		"a + bcade + xy":    "1 bcde",
		"a + ba ac + x":     "2 bc",
		"a ba ac":           "2 bc",
		"a ba + xy -b -y":   "1",
		"a ba xy -b -y":     "1",
		"a xy ab -b":        "1",
		paged:               "1 b",
	} {
		for _, at := range []dbtest.Place{inMemory(), dbtest.Places["file"](t), dbtest.Places["journal"](t)}[:long.Pick(1, 3)] {
			m := openMarket(t, at, 1)
			m.play(script)
			assert.Equal(t, want, m.recover("a", 1), script)
		}
	}
}

// Up to 0.9.0, a record said only that it was joint. A word stores one machine, with a letter for
// each of its records: "j" is joint, "t" is joint and has an ID, "m" is a migration, and "." a move.
func TestRecover_TransactionsWithoutAnID(t *testing.T) {
	records := map[rune]record.Envelope{
		'.': {Name: "trodden"},
		'j': {Name: "trodden", Joint: true},
		't': {Name: "trodden", Joint: true, Transaction: record.Transaction{ID: 7, Machines: 2, Span: 2}},
		'm': {Name: record.Replaced, Reason: record.Migrated},
	}
	for script, want := range map[string]string{ // Machine a returns to its first record.
		"a:.j b:j":          "1 b",
		"x:. a:.jj b:jj.":   "2 b",
		"a:.j b:j c:j":      "1", // In general, three machines may belong to two transactions.
		"a:.j b:j c:t":      "1",
		"a:.j b:jm c:j":     "1",
		"a:.j b:j c:j. -c":  "1",
		"a:.j b:j imported": "1",
	} {
		eng := faulty.NewMemory(faulty.KeepOpen())
		open := func() *market {
			m := &market{t: t}
			kind := savepoint.Kind[trail]{Name: "trail", Events: savepoint.Events[trail]{"trodden": trodden{}}, Unrecorded: true}
			m.Store = dbtest.OpenKind(t, "", savepoint.Options{Engine: eng, NoVerify: true}, kind)
			return m
		}
		require.NoError(t, open().DB().Close())
		var later []string
		var now int64
		for word := range strings.FieldsSeq(script) {
			id, letters, ok := strings.Cut(word, ":")
			if !ok {
				later = append(later, word)
				continue
			}
			var log []record.Envelope
			for _, letter := range letters {
				now++ // Up to 0.8.0, each side had its own time.
				env := records[letter]
				env.Time, env.Payload = now, []byte{0x80}
				log = append(log, env)
			}
			dbtest.StoreRecords(t, eng, 1, "trail", id, []byte{0x80}, log...)
		}
		m := open()
		for _, word := range later {
			if word == "imported" {
				move := exchange.Record{Seq: 1, Envelope: record.Envelope{Name: "trodden", Time: now, Payload: []byte{0x80}}}
				ack, err := bridge.Of(m.DB()).Put(t.Context(), "trail", "z", &move)
				require.NoError(t, err)
				dbtest.Must(t)(ack.Wait(t.Context()))
			} else {
				m.play(word)
			}
		}
		assert.Equal(t, want, m.recover("a", 1), script)
	}
}

// An import stores one machine after another, so the sides are no longer next to each other. Their
// ID still shows whether an Update takes all of them back.
func TestRevertTo_ImportedTransactions(t *testing.T) {
	path := dbtest.NewPath(t)
	m := openMarket(t, dbtest.FileAt(path), 1)
	m.play("a b c d e x y ab cx dy en")
	require.NoError(t, m.DB().Close())
	m = openMarket(t, dbtest.FileAt(dbtest.Reimport(t, path, trailKind(1))), 1)
	require.NoError(t, m.each("ab", undoLast))
	m.refused(m.each("cd", undoLast), "c", "")
	require.NoError(t, m.each("en", func(g *savepoint.Machine[trail]) error {
		if g.ID() == "n" {
			return g.Delete()
		}
		return undoLast(g)
	}))
	assert.Equal(t, "1", m.recover("x", 1))
}

// A machine under SnapshotOnly uses positions for its writes, but has no records at them.
func TestRevertTo_NextToAMachineWithoutRecords(t *testing.T) {
	m := openMarket(t, inMemory(), 1)
	k := trailKind(1)
	k.Name, k.Strategy = "bank", savepoint.SnapshotOnly
	banks, err := savepoint.Register(m.DB(), k)
	require.NoError(t, err)
	withBank := func(inBank, inGames func(*savepoint.Machine[trail]) error) error {
		return m.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
			a, errA := m.In(tx, "a")
			bank, errBank := banks.In(tx, "z")
			b, errB := m.In(tx, "b")
			require.NoError(t, errors.Join(errA, errBank, errB))
			return errors.Join(inGames(a), inBank(bank), inGames(b))
		})
	}
	tread := func(g *savepoint.Machine[trail]) error { return g.Append(trodden{}) }
	m.play("a b")
	for range 20 { // These are stored with the transaction.
		banks.Go(t.Context(), "z", trodden{})
	}
	require.NoError(t, withBank(tread, tread))
	require.NoError(t, withBank((*savepoint.Machine[trail]).Delete, undoLast), "all sides")
	require.NoError(t, withBank(tread, tread))
	m.refused(m.each("ab", undoLast), "a", "trail/b") // without the bank
}

func TestRecover_NamesAllSidesOfALargeTransaction(t *testing.T) {
	var letters []rune
	for r := range rune(999) {
		letters = append(letters, 'Ā'+r)
	}
	m := openMarket(t, inMemory(), 1)
	m.play("a xy " + string(letters[:700]) + "a" + string(letters[700:]) + " vw")
	assert.Equal(t, "1 "+string(letters), m.recover("a", 1))
}

// During a rollback, each side ends with a record of the older version.
func TestRecover_TransactionDuringARollback(t *testing.T) {
	at := inMemory()
	m := openMarket(t, at, 1)
	m.play("a b c")
	require.NoError(t, m.DB().Close())
	m = openMarket(t, at, 2)
	_, err := m.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)})
	require.NoError(t, err)
	m.play("abc")
	require.NoError(t, m.DB().Close())
	assert.Equal(t, "1 bc", openMarket(t, at, 1).recover("a", 1))
}

func TestRecover_FindsARedactedSide(t *testing.T) {
	m := openMarket(t, inMemory(), 1)
	m.play("a b xy ab vw")
	require.NoError(t, m.Redact(t.Context(), "b", []uint64{2}, func(r *savepoint.Record[trail]) error {
		r.Because = "removed"
		return nil
	}))
	dbtest.Verified(t, m.Store, "b")
	assert.Equal(t, "1 b", m.recover("a", 1))
}

func TestRecover_OfARecovery(t *testing.T) {
	m := openMarket(t, inMemory(), 1)
	m.play("a b ab")
	assert.Equal(t, "1 b", m.recover("a", 1))
	assert.Equal(t, "0", m.recover("a", 1), "the trade is already taken back")
	assert.Equal(t, "0", m.recover("a", 2), "both sides are in effect again")
	assert.Equal(t, "1 b", m.recover("a", 3), "record 3 has the state from before the trade")
	assert.Equal(t, "0", m.recover("b", 1), "both sides are taken back")
	assert.Equal(t, "1 b", m.recover("a", 2), "only this side is in effect again")

	for _, r := range dbtest.Records(t, m.Store, "a") {
		assert.NotRegexp(t, "Joint|Others", r.Report)
	}
	assert.Empty(t, m.warnings())
}

func TestRecoverAll_CountsTransactions(t *testing.T) {
	var corrupt atomic.Bool
	eng := faulty.NewMemory(faulty.KeepOpen(), faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		yield := c.Yield
		c.Yield = func(it engine.Item) error {
			lost := it.Seq == 2 || (it.Part == engine.PartSnapshot && it.Seq == 3)
			if corrupt.Load() && lost {
				it.Bytes = []byte{0xff}
			}
			return yield(it)
		}
		return c.Run()
	}})
	m := openMarket(t, dbtest.OnEngine(eng), 1)
	m.play("a a ab")
	require.NoError(t, m.DB().Close())
	corrupt.Store(true)
	m = openMarket(t, dbtest.OnEngine(eng), 1)
	for _, dry := range []bool{true, false} {
		rep, err := m.DB().RecoverAll(t.Context(), savepoint.RecoverAllOptions{Partial: true, DryRun: dry})
		require.NoError(t, err)
		assert.Equal(t, &report.RecoverAll{Machines: 2, Healthy: 1, Recovered: 1, Joint: 1, Took: rep.Took}, rep)
	}
	warnings := m.warnings()
	require.Len(t, warnings, 1)
	assert.Regexp(t, "machine recovered.* id=a .*including trail/b", warnings[0])
}

func TestRecover_ReadsOnlyAroundTheTransaction(t *testing.T) {
	var read atomic.Int64
	counted := faulty.Fault{Feed: func(c faulty.Feed) (uint64, error) {
		yield := c.Yield
		c.Yield = func(r engine.Record) error {
			read.Add(1)
			return yield(r)
		}
		return c.Run()
	}}
	m := openMarket(t, dbtest.OnEngine(faulty.NewMemory(counted)), 1)
	busy := strings.Repeat(" + xy", 200)
	m.play("a c c" + busy + " + ab" + busy)
	assert.Equal(t, "0", m.recover("c", 1))
	assert.Zero(t, read.Load())
	assert.Equal(t, "1 b", m.recover("a", 1))
	assert.LessOrEqual(t, read.Load(), int64(3*3), "the record and its neighbors, for each of the three calls")
}

func TestRevertTo_RefusesOnlyOneSide(t *testing.T) {
	undo := func(g *savepoint.Machine[trail]) error { return g.RevertTo(savepoint.BeforeLast()) }
	failure := errors.New("no")
	m := openMarket(t, inMemory(), 1)
	m.play("a b c d e ab x cd x ey e")
	require.NoError(t, m.each("ab", undo), "both sides")
	require.NoError(t, m.each("e", undo), "a move after the trade")
	require.ErrorIs(t, m.each("c", func(g *savepoint.Machine[trail]) error { return errors.Join(undo(g), failure) }), failure)
	require.NoError(t, m.each("c", func(g *savepoint.Machine[trail]) error {
		return errors.Join(undo(g), g.RevertTo(savepoint.BeforeUndo()))
	}))
	_, err := m.Rebuild(t.Context(), "c", savepoint.RebuildOptions{})
	require.NoError(t, err)

	_, err = m.Update(t.Context(), "d", undo)
	m.refused(err, "d", "trail/c")
	m.refused(m.each("ex", undo), "e", "trail/y")
}

func TestMigrate_RestoreWarnsOfAnotherKind(t *testing.T) {
	at := inMemory()
	m := openMarket(t, at, 1)
	m.play("a b c")
	require.NoError(t, m.DB().Close())
	m = openMarket(t, at, 2)
	k := trailKind(1)
	k.Name = "bank"
	banks, err := savepoint.Register(m.DB(), k)
	require.NoError(t, err)
	m.play("a b c ab c")
	require.NoError(t, m.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
		g, err := m.In(tx, "c")
		require.NoError(t, err)
		bank, err := banks.In(tx, "z")
		require.NoError(t, err)
		return errors.Join(g.Append(trodden{}), bank.Append(trodden{}))
	}))
	dbtest.AppendAll(t, banks, "z", trodden{})
	_, err = m.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true, TakeBack: true})
	require.NoError(t, err)
	warnings := m.warnings()
	require.Len(t, warnings, 1)
	assert.Regexp(t, " id=c .*including bank/z", warnings[0])
}

func undoLast(g *savepoint.Machine[trail]) error { return g.RevertTo(savepoint.BeforeLast()) }

func TestRevertTo_PastAJointUndo(t *testing.T) {
	m := openMarket(t, inMemory(), 1)
	m.play("a a b + ab +")
	require.NoError(t, m.each("ab", undoLast))
	m.play("+")
	require.NoError(t, m.each("a", undoLast))
	assert.Empty(t, m.warnings())
}

func TestRecover_ReadsTheLogOfAPartnerOnce(t *testing.T) {
	var read atomic.Int64
	counted := faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		yield := c.Yield
		c.Yield = func(it engine.Item) error {
			read.Add(1)
			return yield(it)
		}
		return c.Run()
	}}
	m := openMarket(t, dbtest.OnEngine(faulty.NewMemory(counted)), 1)
	m.play("a" + strings.Repeat(" + as + ssssssssss", 50))
	assert.Equal(t, "50 s", m.recover("a", 1))
	read.Store(0)
	assert.Equal(t, "0", m.recover("a", 51))
	assert.Less(t, read.Load(), int64(3000))
}

func TestRecover_ManyTradesBackAndForward(t *testing.T) {
	m := openMarket(t, inMemory(), 1)
	m.play("a" + strings.Repeat(" + ab", 1200))
	assert.Equal(t, "1200 b", m.recover("a", 1))
	assert.Equal(t, "0", m.recover("a", 1201))
}

func TestRevertTo_ManyTradesOfBothSides(t *testing.T) {
	m := openMarket(t, inMemory(), 1)
	m.play("a b" + strings.Repeat(" + ab", 1010))
	require.NoError(t, m.each("ab", func(g *savepoint.Machine[trail]) error { return g.RevertTo(savepoint.AtSeq(1)) }))
	assert.Empty(t, m.warnings())
}

func TestRevertTo_OfAllSidesNeedsNoSearch(t *testing.T) {
	var feeds atomic.Int64
	counted := faulty.Fault{Feed: func(c faulty.Feed) (uint64, error) {
		feeds.Add(1)
		return c.Run()
	}}
	var letters []rune
	for r := range rune(320) {
		letters = append(letters, 'Ā'+r)
	}
	all := string(letters)
	m := openMarket(t, dbtest.OnEngine(faulty.NewMemory(counted)), 1)
	m.play(all + " + " + all + " +")
	require.NoError(t, m.each(all, undoLast))
	assert.Zero(t, feeds.Load())
	assert.Empty(t, m.warnings())
}

func TestRevertTo_RefusesAnUnknownSideDespiteAnotherWrite(t *testing.T) {
	m := openMarket(t, inMemory(), 1)
	m.play("a xy ab vw -b")
	m.refused(m.each("az", func(g *savepoint.Machine[trail]) error {
		if g.Head().ID == "z" {
			return g.Append(trodden{})
		}
		return undoLast(g)
	}), "a", "")
}

// This is what taking everyone back does with a name that was claimed and given up since.
func TestRevertTo_NeedsNoWriteToAMachineThatCameAndWent(t *testing.T) {
	for script, refused := range map[string]bool{"a + an +": false, "n + a + an +": true} {
		m := openMarket(t, inMemory(), 1)
		m.play(script)
		require.NoError(t, m.each("n", (*savepoint.Machine[trail]).Delete))
		err := m.each("an", func(g *savepoint.Machine[trail]) error {
			if g.Head().Deleted {
				return nil
			}
			return undoLast(g)
		})
		assert.Equal(t, refused, errors.Is(err, savepoint.ErrRefused), script)
	}
}

package swarm

import (
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/keep"
)

// A table is the game as a server that uses package keep would write it. M is the form of its
// money, which differs between the versions of the application.
type table[M any] struct {
	mu   sync.Mutex
	conn io.Closer

	stage    int64
	seats    []*seat[M]
	latest   *seat[M] // the last of seats
	counts   map[string]int64
	trail    int64
	effect   any // nil or a *rolled
	deadline time.Time
	padding  string
	money    M
	house    []int64 // equal to houseRules

	// These follow from the fields above, so that core can check them.
	started  sync.Once // has run unless stage is 0
	dealer   io.Closer // a *dealer if a die has been rolled, and otherwise a connection or nil
	odometer *odometer // shows trail, and is shared with the seats
	dust     []int64   // the result of dustOf
}

// dustOf returns a list in which every move changes every element, so that a save stores it whole
// if patch.minWeighed is lowered.
func dustOf(trail int64) (dust []int64) {
	for i := int64(1); i <= 8 && trail != 0; i++ {
		dust = append(dust, trail*i)
	}
	return dust
}

// A dealer looks like a connection, but is registered.
type dealer struct{ die int64 }

func (*dealer) Close() error { return nil }

// An odometer can be stored only through its conversion.
type odometer struct{ read func() int64 }

func newOdometer(n int64) *odometer { return &odometer{func() int64 { return n }} }

var odometerConversion = keep.Convert(
	func(o *odometer) (int64, error) { return o.read(), nil },
	func(n int64) (*odometer, error) { return newOdometer(n), nil },
)

// hasRun reports whether o has run, without running it.
func hasRun(o *sync.Once) bool {
	clone, ran := new(sync.Once), true
	reflect.ValueOf(clone).Elem().Set(reflect.ValueOf(o).Elem())
	clone.Do(func() { ran = false })
	return ran
}

type seat[M any] struct {
	name     string
	mail     string // see mailOf
	table    *table[M]
	conn     io.Closer
	mu       *sync.Mutex // the table's
	odometer *odometer
}

type rolled struct {
	roll string
	die  int64
}

// unregistered is a value that makes a save fail.
type unregistered struct{}

func init() {
	sp.RegisterType("swarm.rolled", &rolled{})
	sp.RegisterType("swarm.dealer", &dealer{})
}

// A connection is not empty, so that each has an address of its own.
type connection struct{ closed bool }

func (c *connection) Close() error {
	c.closed = true
	return nil
}

// attach gives a connection to the table and the seats that have none.
func (t *table[M]) attach() {
	if t.conn == nil {
		t.conn = new(connection)
	}
	for _, s := range t.seats {
		if s.conn == nil {
			s.conn = new(connection)
		}
	}
}

// The money of the three versions. X is the holder of the extras.
type (
	gold[X any] struct {
		gold  int64
		extra X
	}
	coins[X any] struct {
		coins int64
		extra X
	}
	wallet[X any] struct {
		purse struct{ cents int64 }
		extra X
	}
)

// keepMigrationsOf lead to versions 2 and 3. The first works on structs, the second on documents.
func keepMigrationsOf[X holder[X]](lossy bool) []keep.Migration {
	return []keep.Migration{
		{
			From: schemaVersion(1), To: schemaVersion(2),
			Up:   convertTable(func(m gold[X]) coins[X] { return coins[X]{m.gold * 10, m.extra} }),
			Down: convertTable(func(m coins[X]) gold[X] { return gold[X]{m.coins / 10, down(m.extra, lossy)} }),
		},
		{
			From: schemaVersion(2), To: schemaVersion(3),
			Up: func(d sp.Doc) (sp.Doc, error) {
				d["money"] = withExtra(d, "purse", map[string]any{"cents": number(d, "money", "coins") * 100}, false)
				return d, nil
			},
			Down: func(d sp.Doc) (sp.Doc, error) {
				d["money"] = withExtra(d, "coins", number(d, "money", "purse", "cents")/100, lossy)
				return d, nil
			},
		},
	}
}

// withExtra returns the document of money that has one field, and the extras of the table d.
func withExtra(d sp.Doc, field string, value any, lossy bool) map[string]any {
	old, _ := d["money"].(map[string]any)
	money := map[string]any{field: value}
	if extra, ok := old["extra"].(map[string]any); ok {
		if money["extra"] = extra; lossy && extra["Score"] != nil {
			extra["Score"] = int64(0)
		}
	}
	return money
}

func convertTable[Old, New any](money func(Old) New) func(*table[Old]) (*table[New], error) {
	return func(old *table[Old]) (*table[New], error) {
		t := &table[New]{money: money(old.money)}
		t.setCore(old.core())
		return t, nil
	}
}

// number returns the number at a path in a document, or 0 if there is none.
func number(doc map[string]any, path ...string) int64 {
	for _, key := range path[:len(path)-1] {
		doc, _ = doc[key].(map[string]any)
	}
	switch n := doc[path[len(path)-1]].(type) {
	case int64:
		return n
	case float64: // from JSON
		return int64(n)
	}
	return 0
}

// core returns a copy of the table's state. A pointer or a derived field that is wrong shows as a
// wrong player.
func (t *table[M]) core() core {
	c := core{Stage: t.stage, Counts: maps.Clone(t.counts), Trail: t.trail, Padding: t.padding}
	check := func(ok bool, problem string) {
		if !ok {
			c.Players = append(c.Players, "("+problem+")")
		}
	}
	var last *seat[M]
	for _, last = range t.seats {
		c.Players = append(c.Players, last.name)
		check(last.table == t, "at another table")
		check(last.mu == &t.mu, "another lock")
		check(last.odometer == t.odometer, "another odometer")
	}
	check(t.latest == last, "not the latest")
	check(hasRun(&t.started) == (t.stage != 0), "wrong Once")
	check(t.odometer != nil && t.odometer.read() == t.trail, "wrong odometer")
	check(slices.Equal(t.dust, dustOf(t.trail)), "wrong dust")
	if r, ok := t.effect.(*rolled); ok {
		c.Roll, c.Die = r.roll, r.die
		d, _ := t.dealer.(*dealer)
		check(d != nil && d.die == r.die, "wrong dealer")
	}
	if !t.deadline.IsZero() {
		c.Deadline = t.deadline.UnixMicro()
	}
	return c
}

// setCore changes the table in place. The players who stay keep their seats.
func (t *table[M]) setCore(c core) {
	t.stage, t.trail, t.padding = c.Stage, c.Trail, c.Padding
	t.dust, t.house = dustOf(c.Trail), houseRules
	if t.started = (sync.Once{}); c.Stage != 0 {
		t.started.Do(func() {})
	}
	if t.odometer == nil {
		t.odometer = new(odometer)
	}
	*t.odometer, t.dealer = *newOdometer(c.Trail), new(connection)
	free := slices.Clone(t.seats)
	t.seats, t.latest, t.effect, t.deadline = nil, nil, nil, time.Time{}
	for _, name := range c.Players {
		t.latest = &seat[M]{name: name, table: t, mu: &t.mu, odometer: t.odometer}
		if i := slices.IndexFunc(free, func(s *seat[M]) bool { return s.name == name }); i >= 0 {
			t.latest = free[i]
			free = slices.Delete(free, i, i+1)
		}
		t.latest.mail = mailOf[M](name)
		t.seats = append(t.seats, t.latest)
	}
	if t.counts == nil {
		t.counts = map[string]int64{}
	}
	clear(t.counts)
	maps.Copy(t.counts, c.Counts)
	if c.Roll != "" {
		t.effect, t.dealer = &rolled{c.Roll, c.Die}, &dealer{c.Die}
	}
	if c.Deadline != 0 {
		t.deadline = time.UnixMicro(c.Deadline).UTC()
	}
}

// A keepProgram is one release of the table, with the functions that translate its money.
type keepProgram[M any] struct {
	migrations func(lossy bool) []keep.Migration
	open       func(M) (gold int64, x extras)
	money      func(game) M
}

func keepProgram1[X holder[X]]() keepProgram[gold[X]] {
	return keepProgram[gold[X]]{
		keepMigrationsOf[X],
		func(m gold[X]) (int64, extras) { return m.gold, m.extra.get() },
		func(g game) gold[X] { return gold[X]{g.Gold, hold[X](g.Extra)} },
	}
}

func keepProgram2[X holder[X]]() keepProgram[coins[X]] {
	return keepProgram[coins[X]]{
		keepMigrationsOf[X],
		func(m coins[X]) (int64, extras) { return m.coins / 10, m.extra.get() },
		func(g game) coins[X] { return coins[X]{g.Gold * 10, hold[X](g.Extra)} },
	}
}

func keepProgram3[X holder[X]]() keepProgram[wallet[X]] {
	return keepProgram[wallet[X]]{
		keepMigrationsOf[X],
		func(m wallet[X]) (int64, extras) { return m.purse.cents / 1000, m.extra.get() },
		func(g game) (m wallet[X]) {
			m.purse.cents, m.extra = g.Gold*1000, hold[X](g.Extra)
			return m
		},
	}
}

// goldIn returns the gold in the document of a table of a version.
func goldIn(doc map[string]any, version int) int64 {
	switch version {
	case 1:
		return number(doc, "money", "gold")
	case 2:
		return number(doc, "money", "coins") / 10
	case 3:
		return number(doc, "money", "purse", "cents") / 1000
	}
	panic(fmt.Sprint("there is no version ", version))
}

func (p keepProgram[M]) game(t *table[M]) game {
	gold, x := p.open(t.money)
	return game{t.core(), gold, x}
}

func (p keepProgram[M]) set(t *table[M], g game) {
	t.setCore(g.Core)
	t.money = p.money(g)
	t.attach()
}

// kind returns kind number k of a setup. Its strategy is Options.Strategy.
func (p keepProgram[M]) kind(s setup, k int) keep.Kind[table[M]] {
	phase := func(stage int64) string { return s.phase(s.Version, stage) }
	kind := keep.Kind[table[M]]{
		Version:     s.kindVersion(),
		Migrations:  p.migrations(s.on("lossy"))[:s.Version-1],
		Conversions: []keep.Conversion{odometerConversion},
		Snapshot:    s.Snapshots,
		Retention:   s.retentionPolicy(k),
		Erasable:    s.Erasable,
		Attach:      func(_ string, t *table[M]) { t.attach() },
		Phase:       func(t *table[M]) string { return phase(t.stage) },
		Legal:       s.legal(),
		Final:       s.final(),
	}
	for i := range kind.Migrations {
		kind.Migrations[i].From.Minor = kind.Version.Minor // See program.kind.
	}
	kind.FinalAsStored = s.AsStored
	kind.Name, kind.FormerNames = s.kindNames(k)
	if s.on("labels") {
		kind.Labels = func(t *table[M]) []string { return t.core().Players }
	}
	if s.on("timers") {
		kind.Deadline = func(t *table[M]) time.Time {
			if t.stage == stageForfeit { // See game.timer.
				return time.Time{}
			}
			return t.deadline
		}
	}
	if s.on("resume") {
		kind.Resume = func(t *table[M], paused time.Duration) {
			if !t.deadline.IsZero() {
				t.deadline = t.deadline.Add(paused)
			}
		}
	}
	return kind
}

func (p keepProgram[M]) cliKind(s setup, k int) cli.Option { return cli.KeepKind(p.kind(s, k)) }

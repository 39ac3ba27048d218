package assembly

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/admin"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
	"github.com/liap-tui/savepoint/internal/feature/retention"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/processor"
)

// Register registers the kind u and returns its *Store. That is s, unless the kind has been
// registered before, in which case it is the earlier Store.
func Register(db *core.DB, u *core.Kind, problems []string, s any) (store any, err error) {
	defer func() {
		if rejected, ok := errors.AsType[*savepoint.KindError](err); ok {
			db.Kinds.Rejected.Store(u.Name, rejected.Problems)
		}
	}()
	problems = append(problems, setDefaults(u, &db.Opt)...)
	if len(problems) > 0 {
		sort.Strings(problems)
		return nil, &savepoint.KindError{Kind: u.Name, Problems: problems}
	}
	u.Machines = new(core.MachineTable)
	u.Callbacks = db.Callbacks
	u.Timeout = db.Timeout
	u.Seed = &db.Seed

	if err := db.Kinds.Registering.Acquire(db.Background, db.Callbacks, callback.Call); err != nil {
		return nil, savepoint.Outwardf("register %q: %w", u.Name, err)
	}
	defer db.Kinds.Registering.Release()
	if old := db.Kinds.ByName[u.Name]; old != nil {
		if p := difference(old.Kind, u); len(p) > 0 {
			for i := range p {
				p[i] += ": pass the same Kind as before, or give this one a different Name"
			}
			return nil, &savepoint.KindError{Kind: u.Name, Problems: p}
		}
		db.Quarantine.RemoveKind(old.Kind)
		db.RegisteredPatched(u, old.Kind)
		return old.Store, nil
	}
	if err := db.PrepareAudit(u); err != nil {
		return nil, err
	}
	u.PlanWrites()
	for n := 1; ; n++ {
		err := compareAndNote(db.Committing, &db.Kinds, u)
		if errors.Is(err, kindnote.ErrChanged) && n < core.MaxConflicts { // Compare again with what the other process has stored.
			continue
		}
		if err != nil {
			return nil, err
		}
		break
	}
	if u.Timer != nil {
		_ = db.Uptime.Load(db.Background) // RunTimers tries again.
		warnSharedTimers(db, u)
	}
	if u.Erasable && db.Erasure != nil {
		db.Erasure.MakeErasable(u.Stored)
	}
	db.RegisteredPatched(u, u)
	addToCatalog(db, u)
	addToTails(db, u)
	adoptPrepared(db, u)
	noteProcessor(db, u)
	db.Kinds.Mu.Lock()
	db.Kinds.ByName[u.Name], db.Kinds.ByKey[u.Stored] = &core.Registered{Kind: u, Store: s}, u
	db.Kinds.Mu.Unlock()
	if u.IsNew {
		warnIfNew(db, u)
	}
	jobs := db.Maintainer.Register(u.Catalog, verification.Maintained{DB: db, Kind: u})
	mayHaveNewerPhases := u.RolledBack || (u.Fields.Waiver != nil && feed.ListedByState(u))
	if mayHaveNewerPhases && db.Writable() == nil {
		if err := jobs.CorrectPhases(db.Background); err != nil {
			db.Log.Warn("cannot correct the stored phases after a rollback: machines may be listed under the newer version's phase names until their next write", "kind", u.Name, "error", err)
		}
	}
	migration.NoteRelease(db, u)
	u.Stale.Watching.Store(true)
	retention.AddToRetention(db, u)
	jobs.Start()
	if u.Tails != nil {
		u.Tails.Start()
	}
	u.Catalog.StartFinishedCheck()
	u.Catalog.AdviseAsStored()
	derivesValues := u.Labels != nil || len(u.Migrations.Starts) > 0
	if !u.IsNew && !u.Untyped() && derivesValues {
		u.Catalog.StartSurvey()
	}
	return s, nil
}

// setDefaults fills in the kind's unset fields from the options, and returns any conflicts between
// the two.
func setDefaults(k *core.Kind, o *config.Options) (problems []string) {
	config.OrDefault(&k.Strategy, o.Strategy)
	k.Spread = k.Policy.Keep == 0 && o.DefaultKeep && savepoint.KeepsEvents(k.Strategy)
	k.Adaptive = k.Policy.Events == 0 && o.DefaultEvents
	k.Policy = k.Policy.Or(o.Snapshot)
	if k.Retention.ArchiveAfter > 0 && !savepoint.KeepsEvents(k.Strategy) {
		problems = append(problems, "Retention.ArchiveAfter is set, but a kind with strategy "+k.Strategy.String()+" keeps no records to archive: remove ArchiveAfter, or use the Hybrid strategy")
	}
	if k.Retention.ArchiveAfter == 0 && !o.Archives() { // Without a file, there is no default archive.
		k.Retention.ArchiveAfter = config.DefaultRetentionPolicy.ArchiveAfter
	}
	k.Retention = k.Retention.Or(o.Retention)
	_, served := o.Engine.(*admin.Client) // The server decrypts what it sends.
	if k.Erasable && o.KeyStore == nil && !(served && o.ReadOnly) {
		problems = append(problems, "Erasable is set, but there is no Options.KeyStore for the keys of its machines: set Options.KeyStore or KEY_STORE_URL")
	}
	if problems == nil && k.Retention.ArchiveAfter > 0 && !o.Archives() {
		problems = append(problems, "Retention.ArchiveAfter is set, but there is no Options.Archive: set one, or set Options.Retention.ArchiveAfter to use a directory next to the file")
	}
	return problems
}

// warnIfNew is called for a kind u that is new to the database. It logs a warning if the database
// has machines of other kinds that are still not registered after newKindGrace, or at Close. In
// that case, u may be one of those kinds under a mistyped or changed name.
func warnIfNew(db *core.DB, u *core.Kind) {
	r := &db.Kinds
	names, err := r.StoredNames(db.Committing)
	names = slices.DeleteFunc(names, r.Has)
	if err != nil || len(names) == 0 || db.Closed.Load() {
		return // warnUnregistered looks again, and reports an error.
	}
	db.Tasks.Go("look for a mistyped kind", func(ctx context.Context) {
		_ = pace.Rest(ctx, newKindGrace) // Close ends the wait, not the check.
		known := func(name string) bool { return r.Has(name) || db.LeftByRollback(db.Committing, name) }
		names = slices.DeleteFunc(names, known)
		if len(names) > 0 {
			db.Log.Warn("a new kind was registered, but the database has machines of unregistered kinds: was the name mistyped, or the kind renamed without Kind.FormerNames?",
				"new", u.Name, "others", names)
		}
	})
}

// newKindGrace is how long warnIfNew waits for the application to register its other kinds.
const newKindGrace = 5 * time.Second

// registerWithin is how soon after Open the application is expected to register its kinds.
const registerWithin = time.Minute

// warnUnregistered logs the unregistered kinds that have machines in the file.
func warnUnregistered(ctx context.Context, db *core.DB) error {
	all, err := db.KindInfos(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, k := range all {
		if k.Registered {
			continue
		}
		if db.LeftByRollback(ctx, k.Name) {
			db.Log.Info("the database has machines of a kind that was rolled back", "kind", k.Name, "machines", k.Machines)
		} else {
			names = append(names, k.Name)
			db.Log.Warn("the database has machines of a kind that is not registered: was it renamed without Kind.FormerNames?",
				"path", db.Path, "kind", k.Name, "machines", k.Machines)
		}
	}
	db.Kinds.Unregistered.Store(&names)
	return nil
}

// findNote determines a kind's stored name, which may be a former name, and returns its note.
func findNote(ctx context.Context, r *core.KindRegister, u *core.Kind) (n kindnote.Note, there bool, err error) {
	n, there, err = kindnote.Read(ctx, r.Eng, u.Name)
	switch {
	case err != nil:
		return n, there, err
	case n.StoredAs != "":
		u.Stored = n.StoredAs
	case len(u.Former) > 0:
		if err := findFormer(ctx, r, u, n.Number); err != nil {
			return n, there, err
		}
	}
	if other := r.ByKey[u.Stored]; other != nil {
		return n, there, &savepoint.KindError{Kind: u.Name, Problems: []string{fmt.Sprintf(
			"the machines stored under %q belong to the registered kind %q, because one name is a former name of the other: register only one of them, or remove the name from FormerNames", u.Stored, other.Name)}}
	}
	if u.Stored != u.Name {
		n, there, err = kindnote.Read(ctx, r.Eng, u.Stored)
	}
	return n, there, err
}

// findFormer chooses the stored name of a kind that has former names. It picks the name, current or
// former, under which the file has machines. It fails if there are several such names.
//
// number is the kind number that the file has for the current name, or 0 if it has none. If number
// is 0 and no name has machines, findFormer picks the latest former name, so that the previous
// build of the application can find the machines that this build creates.
func findFormer(ctx context.Context, r *core.KindRegister, u *core.Kind, number uint32) error {
	counts, err := r.Eng.Counts(ctx)
	if err != nil {
		return err
	}
	machines := map[uint32]int64{}
	for _, c := range counts {
		machines[c.Kind] += c.Machines
	}
	delete(machines, 0) // corrupt heads, whose kind is unknown
	found := map[string]int64{}
	if n := machines[number]; n > 0 {
		found[u.Name] = n
	}
	for _, name := range u.Former {
		n, _, err := kindnote.Read(ctx, r.Eng, name)
		if err == nil && n.StoredAs != "" {
			name = n.StoredAs
			n, _, err = kindnote.Read(ctx, r.Eng, name)
		}
		if err != nil {
			return err
		}
		if machines[n.Number] > 0 {
			found[name] = machines[n.Number]
		}
	}
	if len(found) > 1 {
		var each []string
		for _, name := range slices.Sorted(maps.Keys(found)) {
			each = append(each, fmt.Sprintf("%d under %q", found[name], name))
		}
		return &savepoint.KindError{Kind: u.Name, Mismatch: true, Problems: []string{fmt.Sprintf(
			"the database has machines under several of its names, %s: register each name as a kind without FormerNames, and move or purge the machines of all but one", strings.Join(each, ", "))}}
	}
	if len(found) == 0 && number == 0 {
		u.Stored = u.Former[len(u.Former)-1]
	}
	for name := range found {
		u.Stored = name
	}
	return nil
}

// noteRenamed records the stored name of a renamed kind, so that the kind can later be found
// without Kind.FormerNames.
func noteRenamed(ctx context.Context, r *core.KindRegister, u *core.Kind) error {
	if u.Stored == u.Name {
		return nil
	}
	n, _, err := kindnote.Read(ctx, r.Eng, u.Name)
	if err != nil || n.StoredAs == u.Stored {
		return err
	}
	r.Log.Info("a kind was renamed", "kind", u.Name, "stored as", u.Stored)
	return kindnote.WriteRenamed(ctx, r.Notes, u.Name, u.Stored)
}

func initKinds(r *core.KindRegister, db *core.DB) {
	r.Eng = db.Eng
	r.Notes = db.Notes
	r.Log = db.Log
	if db.Opt.ReadOnly {
		r.Eng = extract.WithSourceCounts(db.Eng)
	}
	r.ReadOnly, r.Shared = db.Opt.ReadOnly, db.Opt.Shared
	r.Accepted, r.Catalog = db.Opt.Acceptance(), db.Catalog
	r.ByName, r.ByKey = map[string]*core.Registered{}, map[string]*core.Kind{}
}

// noteProcessor records this process's architecture, if the kind's replays run application code.
func noteProcessor(db *core.DB, k *core.Kind) {
	if !k.ReplaysApply() {
		return
	}
	var now *processor.Point
	if db.Writable() == nil {
		now = &processor.Point{Pos: db.LastPos, Time: core.Micros(db.Opt.Now())}
	}
	if err := db.Processors.Start(db.Background, db.Notes, now); err != nil {
		db.Log.Info("cannot record the processor architecture, which serves only for messages", "error", err)
	}
	if k.IsNew {
		return
	}
	var shapes []string
	for _, s := range ownShapes(k).Shapes {
		shapes = append(shapes, s.Text)
	}
	db.Processors.Warn(db.Notes, k.Name, shapes)
}

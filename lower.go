package savepoint

import (
	"reflect"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/recovery"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// eraseFuncs wraps the functions of k so that they take states, values and events as any.
func eraseFuncs[S any](k *Kind[S]) core.KindFuncs {
	f := core.KindFuncs{
		Phases: k.Phase != nil, Validates: k.Validate != nil,
		StateIsDoc: reflect.TypeFor[S]() == reflect.TypeFor[Doc](),
		Fresh:      func() any { return new(State[S]) },
		Value:      func(st any) any { return &st.(*State[S]).Value },
		SetHead:    func(st any, h *Head) { st.(*State[S]).Head = *h },
		Head:       func(st any) *Head { return &st.(*State[S]).Head },
		Initial: func(value any) {
			if k.New != nil {
				*value.(*S) = k.New()
				return
			}
			var zero S
			*value.(*S) = zero
		},
		Phase: func(any) string { return "" },
		Valid: func(any) error { return nil },
		Rules: func(ev, value any, m *Meta) (err error) {
			c, ok := ev.(Checker[S])
			if !ok {
				return nil
			}
			defer values.Guard("Check", &err)
			return c.Check(value.(*S), *m)
		},
		Change: func(ev, value any, m *Meta) (err error) {
			defer values.Guard("Apply", &err)
			return ev.(Event[S]).Apply(value.(*S), *m)
		},
		Update: func(fn any, b core.Borrowed) error {
			callback := fn.(func(*Machine[S]) error)
			m := &Machine[S]{b}
			return m.core.Run(callback == nil, func() error { return callback(m) })
		},
		View: func(fn, st any) (err error) {
			defer values.Guard("the callback", &err)
			return fn.(func(*State[S]) error)(st.(*State[S]))
		},
		ContentOf: contentOf,
		Plain:     func(value any) any { return *value.(*S) },
		Replaced:  func(st any) any { return &Replaced[S]{State: st.(*State[S]).Value} },
		Unchanged: func() any { return new(Unchanged[S]) },
	}
	if k.Phase != nil {
		f.Phase = func(value any) string { return k.Phase(value.(*S)) }
	}
	if k.Validate != nil {
		f.Valid = func(value any) (err error) {
			defer values.Guard("Validate", &err)
			return k.Validate(value.(*S))
		}
	}
	if k.Timer != nil {
		f.Timer = func(st any) (at time.Time, _ any, err error) {
			defer values.Guard("Timer", &err)
			at, ev := k.Timer(st.(*State[S]))
			return at, ev, nil
		}
	}
	if k.TimerActor != nil {
		f.Actor = func(value any) (_ string, err error) {
			defer values.Guard("TimerActor", &err)
			return k.TimerActor(value.(*S)), nil
		}
	}
	if k.Resume != nil {
		f.Resume = func(value any, paused time.Duration) (err error) {
			defer values.Guard("Resume", &err)
			k.Resume(value.(*S), paused)
			return nil
		}
	}
	if k.Labels != nil {
		f.Labels = func(st any) (texts []string, err error) {
			defer values.Guard("Labels", &err)
			return core.CheckLabels(k.Labels(&st.(*State[S]).Value))
		}
	}
	if k.SnapshotWhen != nil {
		f.Snapshot = func(value any) bool { return k.SnapshotWhen(value.(*S)) }
	}
	if k.Merge != nil {
		f.Merge = func(ancestor, mine, theirs any) (_ any, err error) {
			defer values.Guard("Merge", &err)
			merged, err := k.Merge(*ancestor.(*S), *mine.(*S), *theirs.(*S))
			return &merged, err
		}
	}
	return f
}

// recordOf converts a record of a registered kind to a typed Record.
//
//go:noinline
func recordOf[S any](r AnyRecord) Record[S] {
	ev, _ := r.Event.(Event[S]) // nil with an error
	return Record[S]{r.Meta, ev}
}

// erase converts k to a kind without a type parameter.
func erase[S any](k *Kind[S]) *core.KindSpec {
	return &core.KindSpec{
		Given: reflect.ValueOf(k).Elem(), State: reflect.TypeFor[S](), Funcs: eraseFuncs(k), Patched: bridge.PatchedOf(k.Events[record.Changed]),
		Name: k.Name, FormerNames: k.FormerNames, Without: k.Without, Final: k.Final, Legal: k.Legal,
		Version: k.Version, Migrations: convert(k.Migrations, lowerMigration),
		Strategy: k.Strategy, Snapshot: config.SnapshotPolicy(k.Snapshot), Retention: config.RetentionPolicy(k.Retention),
		Revisions: k.Revisions, OnConflict: k.OnConflict, Erasable: k.Erasable, Normalized: k.Normalized, FinalAsStored: k.FinalAsStored,
	}
}

func contentOf(event any) (value any, own bool) {
	switch ev := event.(type) {
	case interface{ unchanged() }:
		return nil, true
	case interface{ fullState() any }:
		return ev.fullState(), true
	}
	return nil, false
}

// convert applies f to each element. A nil slice stays nil.
func convert[A, B any](from []A, f func(A) B) []B {
	if from == nil {
		return nil
	}
	to := make([]B, len(from))
	for i, a := range from {
		to[i] = f(a)
	}
	return to
}

func lowerMigration(m Migration) upcast.Migration {
	return upcast.Migration{
		From:   m.From,
		To:     m.To,
		Event:  m.Event,
		Up:     internalDocFunc(m.Up),
		Down:   internalDocFunc(m.Down),
		Rename: m.Rename,
		Drop:   m.Drop,
	}
}

func (p Point) lower() history.Point {
	return history.Point{What: p.what, Seq: p.seq, At: p.at, Name: p.name, Recovering: p.recovering}
}

func (o RecoverOptions) lower() recovery.RecoverOptions {
	return recovery.RecoverOptions{
		To: o.To.lower(), Else: convert(o.Else, Point.lower), Partial: o.Partial, TakeBack: o.TakeBack,
		IfSeq: o.IfSeq, DryRun: o.DryRun, Reason: o.Reason, Actor: o.Actor, MaxReplay: o.MaxReplay,
	}
}

// lower copies each field, since a struct with an unexported field cannot be converted.
func (o *Options) lower() *config.Options {
	if o == nil {
		return nil
	}
	return &config.Options{
		ReadOnly:         o.ReadOnly,
		Shared:           o.Shared,
		MustExist:        o.MustExist,
		AcceptLossOf:     o.AcceptLossOf,
		AcceptLostFields: o.AcceptLostFields,
		AcceptLostPages:  o.AcceptLostPages,
		AdoptCopy:        o.AdoptCopy,
		LockTimeout:      o.LockTimeout,
		Strategy:         o.Strategy,
		Snapshot:         config.SnapshotPolicy(o.Snapshot),
		Retention:        config.RetentionPolicy(o.Retention),
		RetainEvery:      o.RetainEvery,
		RetainUnread:     o.RetainUnread,
		Hooks:            convert(o.Hooks, Hooks.lower),
		Archive:          o.Archive,
		Mirrors:          o.Mirrors,
		BackupRate:       o.BackupRate,
		Encryption:       o.Encryption,
		HideIDs:          o.HideIDs,
		PlainArchive:     o.PlainArchive,
		VacuumAtOpen:     o.VacuumAtOpen,
		KeyStore:         o.KeyStore,
		KeyStoreURL:      o.KeyStoreURL,
		OnlyUser:         o.OnlyUser,
		VacuumAtPurge:    o.VacuumAtPurge,
		Backup:           o.Backup,
		Admin:            o.Admin,
		Health:           o.Health,
		NoCompression:    o.NoCompression,
		MaxEvent:         o.MaxEvent,
		MaxState:         o.MaxState,
		Queue:            o.Queue,
		QueueBytes:       o.QueueBytes,
		Waiting:          o.Waiting,
		Cache:            config.CacheOptions(o.Cache),
		NoRecoverAll:     o.NoRecoverAll,
		RecoverPartial:   o.RecoverPartial,
		NoVerify:         o.NoVerify,
		ScrubEvery:       o.ScrubEvery,
		Now:              o.Now,
		Journal:          o.Journal,
		Logger:           o.Logger,
		Engine:           o.Engine,
		Provenance:       o.provenance,
	}
}

// raise reverses Options.lower.
func raise(o *config.Options) *Options {
	if o == nil {
		return nil
	}
	return &Options{
		ReadOnly:         o.ReadOnly,
		Shared:           o.Shared,
		MustExist:        o.MustExist,
		AcceptLossOf:     o.AcceptLossOf,
		AcceptLostFields: o.AcceptLostFields,
		AcceptLostPages:  o.AcceptLostPages,
		AdoptCopy:        o.AdoptCopy,
		LockTimeout:      o.LockTimeout,
		Strategy:         o.Strategy,
		Snapshot:         SnapshotPolicy(o.Snapshot),
		Retention:        RetentionPolicy(o.Retention),
		RetainEvery:      o.RetainEvery,
		RetainUnread:     o.RetainUnread,
		Hooks:            convert(o.Hooks, publicHooks),
		Archive:          o.Archive,
		Mirrors:          o.Mirrors,
		BackupRate:       o.BackupRate,
		Encryption:       o.Encryption,
		HideIDs:          o.HideIDs,
		PlainArchive:     o.PlainArchive,
		VacuumAtOpen:     o.VacuumAtOpen,
		KeyStore:         o.KeyStore,
		KeyStoreURL:      o.KeyStoreURL,
		OnlyUser:         o.OnlyUser,
		VacuumAtPurge:    o.VacuumAtPurge,
		Backup:           o.Backup,
		Admin:            o.Admin,
		Health:           o.Health,
		NoCompression:    o.NoCompression,
		MaxEvent:         o.MaxEvent,
		MaxState:         o.MaxState,
		Queue:            o.Queue,
		QueueBytes:       o.QueueBytes,
		Waiting:          o.Waiting,
		Cache:            CacheOptions(o.Cache),
		NoRecoverAll:     o.NoRecoverAll,
		RecoverPartial:   o.RecoverPartial,
		NoVerify:         o.NoVerify,
		ScrubEvery:       o.ScrubEvery,
		Now:              o.Now,
		Journal:          o.Journal,
		Logger:           o.Logger,
		Engine:           o.Engine,
		provenance:       o.Provenance,
	}
}

// internalDocFunc converts the Up or Down function of a Migration. A nil function stays nil.
func internalDocFunc(fn func(Doc) (Doc, error)) func(values.Doc) (values.Doc, error) {
	if fn == nil {
		return nil
	}
	return func(d values.Doc) (values.Doc, error) {
		result, err := fn(Doc(d))
		return values.Doc(result), err
	}
}

func (h Hooks) lower() config.Hooks {
	return config.Hooks{
		Committed:   h.Committed,
		Refused:     h.Refused,
		Snapshot:    h.Snapshot,
		Recovered:   h.Recovered,
		Quarantined: h.Quarantined,
		Stopped:     h.Stopped,
		Health:      h.Health,
		Violations:  convertViolations[values.Doc](h.Violations),
	}
}

func publicHooks(h config.Hooks) Hooks {
	return Hooks{
		Committed:   h.Committed,
		Refused:     h.Refused,
		Snapshot:    h.Snapshot,
		Recovered:   h.Recovered,
		Quarantined: h.Quarantined,
		Stopped:     h.Stopped,
		Health:      h.Health,
		Violations:  convertViolations[Doc](h.Violations),
	}
}

// convertViolations converts Hooks.Violations to the other Doc type. A nil function stays nil.
func convertViolations[To, From Doc | values.Doc](fn func(State[From]) []string) func(State[To]) []string {
	if fn == nil {
		return nil
	}
	return func(st State[To]) []string { return fn(State[From]{Head: st.Head, Value: From(st.Value)}) }
}

// publicDoc implements [values.PublicDoc].
type publicDoc struct{}

func (publicDoc) Wrap(d values.Doc) any { return Doc(d) }

func (publicDoc) Unwrap(v any) values.Doc {
	d, _ := v.(Doc)
	return values.Doc(d)
}

func init() { codec.DocumentsOnly[reflect.TypeFor[Doc]()] = true }

// typedYield adapts the body of a loop over typed records to a source of untyped ones.
func typedYield[S any](yield func(Record[S], error) bool) func(AnyRecord, error) bool {
	return func(r AnyRecord, err error) bool { return yield(recordOf[S](r), err) }
}

// recordsOf applies recordOf to each record. It returns nil if there are none.
func recordsOf[S any](records []AnyRecord) (typed []Record[S]) {
	for _, r := range records {
		typed = append(typed, recordOf[S](r))
	}
	return typed
}

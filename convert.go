package savepoint

import (
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/recovery"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// A struct that applications fill in is declared twice: in this package with its documentation, and
// in the internal package that uses it. Most need only a Go conversion, which the compiler checks.
// This file converts the others field by field, and TestConvert_CopiesEveryField checks that.

// internal returns a copy of o, or nil if o is nil.
func (o *Options) internal() *config.Options {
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
		Hooks:            convertEach(o.Hooks, Hooks.internal),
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

// publicOptions is the inverse of Options.internal.
func publicOptions(o *config.Options) *Options {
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
		Hooks:            convertEach(o.Hooks, publicHooks),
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

func (h Hooks) internal() config.Hooks {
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

// publicHooks is the inverse of Hooks.internal.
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

func (m Migration) internal() upcast.Migration {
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

func (o RecoverOptions) internal() recovery.Options {
	return recovery.Options{
		To:        o.To.internal(),
		Else:      convertEach(o.Else, Point.internal),
		Partial:   o.Partial,
		TakeBack:  o.TakeBack,
		IfSeq:     o.IfSeq,
		DryRun:    o.DryRun,
		Reason:    o.Reason,
		Actor:     o.Actor,
		MaxReplay: o.MaxReplay,
	}
}

func (p Point) internal() history.Point {
	return history.Point{What: p.what, Seq: p.seq, At: p.at, Name: p.name, Recovering: p.recovering}
}

// convertEach applies f to each element. A nil slice stays nil.
func convertEach[A, B any](from []A, f func(A) B) []B {
	if from == nil {
		return nil
	}
	to := make([]B, len(from))
	for i, a := range from {
		to[i] = f(a)
	}
	return to
}

// publicDoc implements [values.PublicDoc].
type publicDoc struct{}

func (publicDoc) Wrap(d values.Doc) any { return Doc(d) }

func (publicDoc) Unwrap(v any) values.Doc {
	d, _ := v.(Doc)
	return values.Doc(d)
}

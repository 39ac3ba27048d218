package bridge

import (
	"context"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/assembly"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/remote/protection"
)

// This file has what package handover and the command rehearse need from a database.

// SuccessorFailed makes Register cancel a rollback even if an older version has started. A
// server calls it right after it has reopened the file.
func (b DB) SuccessorFailed() { migration.SuccessorFailed(b.core) }

// SetHandoverError makes Health report why there is no handover socket, until err is nil.
func (b DB) SetHandoverError(err error) {
	b.core.Health.SetSocketError("handover", "no new release can take over", err)
}

// ComparedHeads is called after the file was closed, and returns the argument for
// succession.WithComparedHeads.
func (b DB) ComparedHeads() string {
	if file := b.core.FileEngine(); file != nil {
		return file.ComparedHeads()
	}
	return ""
}

// Extract writes a new database file with a copy of the machines in play. A new release can
// call Rehearse on that file instead of on this database.
func (b DB) Extract(ctx context.Context, path string) error {
	return rehearsal.Extract(ctx, b.core, path)
}

// Protection describes what protects the database, for a successor that has declared next.
func (b DB) Protection(ctx context.Context, next *protection.Inventory) (*protection.Inventory, error) {
	return assembly.Protection(ctx, b.core, next)
}

// SetupOf describes what Open would set up for path and o, without opening the database. It fails
// if the options are invalid.
func SetupOf(path string, o *savepoint.Options) (*protection.Setup, error) {
	return assembly.SetupOf(path, *assembly.Root.Options(o))
}

// WarmUp is called on an extract after its rehearsal, and returns the argument for
// succession.WithWarmStart. passed reports whether the rehearsal found no problem.
func (b DB) WarmUp(ctx context.Context, passed bool) any {
	return assembly.WarmUp(ctx, b.core, passed)
}

// Rehearse is like DB.Rehearse, and also fills in report.
func (b DB) Rehearse(ctx context.Context, report *findings.Report) error {
	return rehearsal.Rehearse(ctx, b.core, report)
}

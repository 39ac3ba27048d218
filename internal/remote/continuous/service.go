package continuous

import (
	"context"
	"log/slog"
	"time"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/report"
)

// A Service keeps a continuous backup of an open database. Pass it to package engine/bolt as the
// Subscriber option, call Run in a goroutine, and call Close at the end.
//
// Package backup implements and documents the methods, because they share the code that finds,
// restores and prunes points in time with its exported functions.
type Service interface {
	engine.Subscriber
	Run(ctx context.Context, store engine.File, rate int64)
	RequestCopy() <-chan struct{}
	Restore(ctx context.Context, path string, at time.Time, keys encryption.Keys) error
	Stats() report.ContinuousStats
	Close(ctx context.Context) error
}

// NewService returns the Service for the database file at path. options is a backup.Options, and log
// may be nil. Package backup sets the variable.
var NewService func(path string, options any, log *slog.Logger) Service

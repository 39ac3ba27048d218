package kinds_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestRebuild_StartsAgainWhenTheMachineChanged ends loads with ErrChanged, as an engine may if the
// machine is compacted or purged concurrently. Every reader retries, and returns the error after a
// few attempts. That is not corruption, so the machine is not quarantined.
func TestRebuild_StartsAgainWhenTheMachineChanged(t *testing.T) {
	ctx := t.Context()
	var changes atomic.Int64 // how many more loads of records fail after delivering their items
	e := faulty.New(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		head, err := c.Run()
		if c.Want.Events && err == nil && changes.Add(-1) >= 0 {
			return engine.Head{}, fmt.Errorf("between two transactions: %w", engine.ErrChanged)
		}
		return head, err
	}})
	db := dbtest.Open(t, "changing", &savepoint.Options{Engine: e, Cache: savepoint.CacheOptions{Off: true}})
	s, err := savepoint.Register(db, ledger.Kind(4))
	require.NoError(t, err)
	ledger.Write(t, s, "a", 1, 10)
	readers := map[string]func() error{
		"Load": func() error { _, err := s.Load(ctx, "a"); return err },
		"At":   func() error { _, err := s.At(ctx, "a", savepoint.AtSeq(7)); return err },
		"Recover": func() error {
			rep, err := s.Recover(ctx, "a", savepoint.RecoverOptions{})
			if err == nil {
				assert.Equal(t, report.Healthy, rep.Status)
			}
			return err
		},
		"RecoverAll": func() error { _, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{Workers: 1}); return err },
		"Verify":     func() error { _, err := s.Verify(ctx, "a"); return err },
	}
	for name, read := range readers {
		changes.Store(2)
		require.NoError(t, read(), name)
		changes.Store(1000)
		require.ErrorIs(t, read(), engine.ErrChanged, name)
		changes.Store(0)
		assert.Empty(t, db.Quarantined(), name)
		ledger.AssertState(t, s, "a", 10)
	}
}

// TestRebuild_CutShortIsNoDamage cancels the caller's context while a rebuild is searching for a
// full state past a corrupt record. The context's error is returned, the machine is not
// quarantined, and a partial recovery discards nothing.
func TestRebuild_CutShortIsNoDamage(t *testing.T) {
	cutShort := func() {} // called by a load of records in reverse order
	e := faulty.New(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		if c.Want.Events && c.Want.Newest {
			cutShort()
		}
		return c.Run()
	}}, faulty.ChangeItems(func(machine string, it *engine.Item) bool {
		if it.Part == engine.PartEvent && it.Seq == 2 {
			it.Bytes, it.Err = nil, &engine.Damage{Machine: machine, Part: "event", Seq: 2, Why: errors.New("test")}
		}
		return false
	}))
	db := dbtest.Open(t, "cut short", &savepoint.Options{Engine: e, Cache: savepoint.CacheOptions{Off: true}})
	s, err := savepoint.Register(db, ledger.Kind(-1))
	require.NoError(t, err)
	ledger.Write(t, s, "a", 1, 1)
	_, err = s.Update(t.Context(), "a", func(m *savepoint.Machine[ledger.State]) error {
		if err := m.Append(ledger.Entry(2)); err != nil {
			return err
		}
		return m.Save(ledger.After(3))
	})
	require.NoError(t, err)
	for name, use := range map[string]func(context.Context) error{
		"Load": func(ctx context.Context) error { _, err := s.Load(ctx, "a"); return err },
		"Recover": func(ctx context.Context) error {
			rep, err := s.Recover(ctx, "a", savepoint.RecoverOptions{Partial: true})
			assert.Equal(t, report.Failed, rep.Status)
			return err
		},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		cutShort = cancel
		require.ErrorIs(t, use(ctx), context.Canceled, name)
		assert.Empty(t, db.Quarantined(), name)
	}
	ledger.AssertState(t, s, "a", 3)
}

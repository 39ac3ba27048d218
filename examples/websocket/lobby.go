package main

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
)

const (
	lobbySize    = 25          // tables per phase
	lobbyIdle    = time.Hour   // An abandoned table is no longer listed after this time.
	lobbyRefresh = time.Second // Visitors share one reading of the tables for this long.
)

// A lobby lists the latest games with the state S, each as an L. It knows no game's rules.
type lobby[S, L any] struct {
	games  *savepoint.Store[S]
	phases []string
	// describe returns what a visitor may see of a game, which it must not modify.
	describe func(id string, game *S, viewer string) L
	// first, if set, returns the games that a visitor gets before the latest ones.
	first func(ctx context.Context, viewer string) ([]savepoint.State[S], error)

	mu     sync.Mutex
	read   time.Time
	tables []savepoint.State[S]
}

func (l *lobby[S, L]) serve(w http.ResponseWriter, r *http.Request, viewer string) {
	var first []savepoint.State[S]
	latest, err := l.latest(r.Context())
	if err == nil && l.first != nil {
		first, err = l.first(r.Context(), viewer)
	}
	listings, listed := []L{}, map[string]bool{}
	for _, t := range slices.Concat(first, latest) {
		if !listed[t.ID] {
			listed[t.ID] = true
			listings = append(listings, l.describe(t.ID, &t.Value, viewer))
		}
	}
	respond(w, r, listings, err)
}

func (l *lobby[S, L]) latest(ctx context.Context) ([]savepoint.State[S], error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.read) >= lobbyRefresh {
		active := savepoint.ListOptions{Since: time.Now().Add(-lobbyIdle), Limit: lobbySize}
		tables, err := loadNewest(ctx, l.games, active, l.phases...)
		if err != nil {
			return nil, err
		}
		l.tables, l.read = tables, time.Now()
	}
	return l.tables, nil
}

// loadNewest loads, for each phase, the games with the latest moves among those that match o. It
// omits a game that cannot be read, so that it does not hide the others.
func loadNewest[S any](ctx context.Context, games *savepoint.Store[S], o savepoint.ListOptions, phases ...string) ([]savepoint.State[S], error) {
	var all []savepoint.State[S]
	for _, phase := range phases {
		o.Phase, o.Newest = phase, true
		var tables []savepoint.State[S]
		for h, err := range games.List(ctx, o) {
			if err != nil && h.ID == "" {
				return nil, err
			}
			if s, loadErr := games.Load(ctx, h.ID); err == nil && loadErr == nil && s.Phase == phase {
				tables = append(tables, s)
			}
		}
		// In the order of their moves, the rows would jump while a visitor aims at one.
		slices.SortStableFunc(tables, func(a, b savepoint.State[S]) int { return b.Created.Compare(a.Created) })
		all = append(all, tables...)
	}
	return all, ctx.Err()
}

package growth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// A shape is a way to lay out a state of any size.
type shape struct {
	name   string
	walked bool // the state is normalized after each event, unless Kind.Normalized is set
	open   func(b *testing.B, m mode) *shapedStore
}

// A mode says what a kind does with its state after each event.
type mode int

const (
	unrecorded mode = iota
	normalized      // unrecorded, with Kind.Normalized
	recorded
)

var shapes = []shape{
	{"structs", false, typedShape(func(n int) []trooper { return filled(n/27, newTrooper) },
		func(s []trooper, i int) { s[i%len(s)].HP ^= 1 },
		func(s []trooper) {
			for i := range s {
				s[i].HP ^= 1
			}
		})},
	{"map", false, typedShape(func(n int) map[int]trooper { return indexed(filled(n/31, newTrooper)) },
		func(s map[int]trooper, i int) { s[i%len(s)] = trooper{X: i % 1000, Name: "trooper"} },
		func(s map[int]trooper) {
			for i, t := range s {
				t.HP ^= 1
				s[i] = t
			}
		})},
	{"document", false, documentShape(false)},
	{"times", true, typedShape(func(n int) []chatLine { return filled(n/32, newChatLine) },
		func(s []chatLine, i int) { s[i%len(s)].At = s[0].At },
		func(s []chatLine) {
			for i := range s {
				s[i].At = s[i].At.Add(time.Second)
			}
		})},
	{"slices", true, typedShape(func(n int) []cardHand { return filled(n/31, newCardHand) },
		func(s []cardHand, i int) { s[i%len(s)].Cards[0] ^= 1 },
		func(s []cardHand) {
			for i := range s {
				s[i].Cards[0] ^= 1
			}
		})},
	{"pointers", true, typedShape(
		func(n int) map[int]*trooper {
			return indexed(filled(n/31, func(i int) *trooper { return new(newTrooper(i)) }))
		},
		func(s map[int]*trooper, i int) { s[i%len(s)].HP ^= 1 },
		func(s map[int]*trooper) {
			for _, t := range s {
				t.HP ^= 1
			}
		})},
	{"document+event", true, documentShape(true)},
}

type (
	trooper struct {
		X, Y, HP int
		Name     string
	}
	chatLine struct {
		At   time.Time
		Text string
	}
	cardHand struct {
		Name  string
		Cards []int
	}
)

// scatter returns a number below 2^24 that does not compress well.
func scatter(i int) int { return int(uint32(i+1) * 2654435761 >> 8) }

func newTrooper(i int) trooper {
	return trooper{scatter(i) % 1000, scatter(i+7) % 1000, i % 100, fmt.Sprintf("t%06x", scatter(i))}
}

func newChatLine(i int) chatLine {
	return chatLine{time.Unix(1.7e9+int64(i), 0).UTC(), fmt.Sprintf("chat line %06x", scatter(i))}
}

func newCardHand(i int) cardHand {
	return cardHand{fmt.Sprintf("player %07x", scatter(i)), filled(4, func(j int) int { return scatter(i+j) % 52 })}
}

func filled[T any](n int, element func(i int) T) []T {
	all := make([]T, n)
	for i := range all {
		all[i] = element(i)
	}
	return all
}

func indexed[T any](all []T) map[int]T {
	m := make(map[int]T, len(all))
	for i, v := range all {
		m[i] = v
	}
	return m
}

// An action is what an event does.
type action int

const (
	touchOne action = iota
	touchAll
	failCheck
)

var errOutOfTurn = errors.New("out of turn")

// shapedStore is a store of one shape in a new file.
type shapedStore struct {
	db     *savepoint.DB
	create func(id string, bytes int)
	play   func(id string, a action, i int) *savepoint.Ack
	at     func(id string, seq uint64)
	stored func(id string) (snapshots []uint64)
}

// arena is a typed state. Events find the functions of its shape in arenaRules.
type arena[T any] struct{ Contents T }

type rules[T any] struct {
	one func(T, int)
	all func(T)
}

// arenaRules holds the rules[T] of the running benchmark.
var arenaRules any

type arenaMove[T any] struct {
	Action action
	I      int
}

func (e arenaMove[T]) Check(*arena[T], savepoint.Meta) error {
	if e.Action == failCheck {
		return errOutOfTurn
	}
	return nil
}

func (e arenaMove[T]) Apply(a *arena[T], _ savepoint.Meta) error {
	if r := arenaRules.(rules[T]); e.Action == touchAll {
		r.all(a.Contents)
	} else {
		r.one(a.Contents, e.I)
	}
	return nil
}

func typedShape[T any](fill func(bytes int) T, one func(T, int), all func(T)) func(*testing.B, mode) *shapedStore {
	return func(b *testing.B, m mode) *shapedStore {
		arenaRules = rules[T]{one, all}
		k := savepoint.Kind[arena[T]]{Name: "arena", Events: savepoint.Events[arena[T]]{"move": arenaMove[T]{}}, Unrecorded: m != recorded, Normalized: m == normalized}
		return openShaped(b, k, func(bytes int) arena[T] { return arena[T]{fill(bytes)} },
			func(a action, i int) savepoint.Event[arena[T]] { return arenaMove[T]{a, i} })
	}
}

// documentMove is an application's own event in a kind of package document.
type documentMove struct {
	Action action
	I      int64
}

func (e documentMove) Apply(d *savepoint.Doc, _ savepoint.Meta) error {
	if (*d)["moves"] = e.I; e.Action == touchAll {
		for _, t := range (*d)["troopers"].(map[string]any) {
			t.(map[string]any)["HP"] = e.I % 100
		}
	}
	return nil
}

// documentShape returns the shape of package document. With own, the moves are documentMove events.
func documentShape(own bool) func(*testing.B, mode) *shapedStore {
	return func(b *testing.B, m mode) *shapedStore {
		k := document.Kind("arena")
		k.Unrecorded = m != recorded
		if k.Normalized = m == normalized; own {
			k.Events["move"] = documentMove{}
		}
		return openShaped(b, k, func(bytes int) savepoint.Doc {
			troopers := map[string]any{}
			for i, t := range filled(bytes/33, newTrooper) {
				troopers[fmt.Sprint(i)] = map[string]any{"X": int64(t.X), "Y": int64(t.Y), "HP": int64(t.HP), "Name": t.Name}
			}
			return savepoint.Doc{"troopers": troopers}
		}, func(a action, i int) savepoint.Event[savepoint.Doc] {
			switch {
			case a == failCheck:
				return document.Transition{From: "another phase"}
			case own:
				return documentMove{a, int64(i)}
			}
			return document.Update{Set: map[string]any{"moves": int64(i)}}
		})
	}
}

func openShaped[S any](b *testing.B, k savepoint.Kind[S], state func(bytes int) S, event func(action, int) savepoint.Event[S]) *shapedStore {
	ctx := context.Background()
	db, err := savepoint.Open(filepath.Join(b.TempDir(), "games.db"),
		&savepoint.Options{Journal: 16 << 20, NoVerify: true, ScrubEvery: -1, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(b, err)
	b.Cleanup(func() {
		require.Zero(b, db.Stats().NotNormalized)
		require.NoError(b, db.Close())
	})
	s, err := savepoint.Register(db, k)
	require.NoError(b, err)
	return &shapedStore{
		db: db,
		create: func(id string, bytes int) {
			_, err := s.Save(ctx, id, state(bytes))
			require.NoError(b, err)
			_, err = s.Snapshot(ctx, id)
			require.NoError(b, err)
		},
		play: func(id string, a action, i int) *savepoint.Ack { return s.Go(ctx, id, event(a, i)) },
		at: func(id string, seq uint64) {
			_, err := s.At(ctx, id, savepoint.AtSeq(seq))
			require.NoError(b, err)
		},
		stored: func(id string) (seqs []uint64) {
			for info, err := range s.Snapshots(ctx, id, savepoint.SnapshotRange{}) {
				require.NoError(b, err)
				seqs = append(seqs, info.Seq)
			}
			return seqs
		},
	}
}

package protobuf

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/protobuf/internal/testpb"
)

// asOlder runs fn as if game.proto lacked the field Card.suit and the case say of Everything.move.
func asOlder(t *testing.T, fn func()) {
	source := protodesc.ToFileDescriptorProto(testpb.File_game_proto)
	for _, m := range source.MessageType {
		m.Field = slices.DeleteFunc(m.Field, func(f *descriptorpb.FieldDescriptorProto) bool {
			return f.GetName() == "say" || (m.GetName() == "Card" && f.GetName() == "suit")
		})
	}
	file, err := protodesc.NewFile(source, protoregistry.GlobalFiles)
	require.NoError(t, err)
	md := file.Messages().ByName("Everything")

	a := codec.AdapterOf(reflect.TypeFor[testpb.Everything]())
	defer func(saved codec.Adapter) { *a = saved; codec.SetSchema(a, schemaOf) }(*a)
	codec.SetSchema(a, func(reflect.Type) string { return "older" })
	a.Messages = func(reflect.Type) codec.Messages { return appendMessages(nil, md) }
	a.FromDocument = func(doc, ptr any) error { return a.FromDocumentWithout(doc, ptr, nil) }
	a.FromDocumentWithout = func(doc, ptr any, drop func(string) bool) error {
		m := dynamicpb.NewMessage(md)
		if err := fromDocumentWithout(doc, m, drop); err != nil {
			return err
		}
		b, err := proto.Marshal(m)
		return errors.Join(err, proto.Unmarshal(b, ptr.(proto.Message)))
	}
	fn()
}

type board struct{ Last *testpb.Everything }

type merged struct{ Move *testpb.Everything }

func (e merged) Apply(b *board, _ savepoint.Meta) error {
	if b.Last == nil {
		b.Last = new(testpb.Everything)
	}
	proto.Merge(b.Last, e.Move)
	return nil
}

func boardKind(without []string) savepoint.Kind[board] {
	return savepoint.Kind[board]{Name: "board", Without: without, Events: savepoint.Events[board]{"merged": merged{}}, Unrecorded: true}
}

// boards has a function for each way to store a board. It registers the kind, makes the move unless
// that is nil, and returns the game.
var boards = map[string]func(t *testing.T, db *savepoint.DB, without []string, move *testpb.Everything) (board, error){
	"events": func(t *testing.T, db *savepoint.DB, without []string, move *testpb.Everything) (board, error) {
		s, err := savepoint.Register(db, boardKind(without))
		if err != nil {
			return board{}, err
		}
		if move != nil {
			_, err = s.Append(t.Context(), "g", merged{move})
			require.NoError(t, err)
		}
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		return st.Value, nil
	},
	"keep": func(t *testing.T, db *savepoint.DB, without []string, move *testpb.Everything) (board, error) {
		s, err := keep.Register(db, keep.Kind[board]{Name: "board", Without: without})
		if err != nil {
			return board{}, err
		}
		b := new(board)
		if st, err := s.Load(t.Context(), "g"); !errors.Is(err, savepoint.ErrNotFound) {
			require.NoError(t, err)
			b = st.Value
		}
		if move != nil {
			require.NoError(t, merged{move}.Apply(b, savepoint.Meta{}))
			_, err = s.Save(t.Context(), "g", b)
		}
		return *b, err
	},
}

// acceptedIf returns the entries of Options.AcceptLossOf that the older messages need, or none.
func acceptedIf(accept bool) []string {
	if !accept {
		return nil
	}
	return []string{"board:(savepoint.test.Card)#2", "board:(savepoint.test.Everything)#29"}
}

func TestRollback(t *testing.T) {
	lost := []string{"(savepoint.test.Card)#2", "(savepoint.test.Everything)#29"}
	full := &testpb.Everything{ByName: map[string]*testpb.Card{"ann": {Rank: 7, Suit: testpb.Suit_HEARTS}}, Move: &testpb.Everything_Say{Say: "hi"}}
	reduced := &testpb.Everything{ByName: map[string]*testpb.Card{"ann": {Rank: 7}}}
	passed := &testpb.Everything{ByName: reduced.ByName, Move: &testpb.Everything_Pass{Pass: true}}
	for name, use := range boards {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			path := filepath.Join(t.TempDir(), "boards.db")
			start := func(accept bool, without []string, move, want *testpb.Everything) error {
				t.Helper()
				db, err := savepoint.Open(path, &savepoint.Options{AcceptLossOf: acceptedIf(accept), Logger: slog.New(slog.NewTextHandler(&log, nil))})
				require.NoError(t, err)
				defer db.Close()
				b, err := use(t, db, without, move)
				if err != nil {
					return err
				}
				assert.True(t, proto.Equal(want, b.Last), "want %v, got %v", want, b.Last)
				return db.Rehearse(t.Context())
			}
			asOlder(t, func() { require.NoError(t, start(false, nil, reduced, reduced)) })
			require.NoError(t, start(false, nil, nil, reduced))
			asOlder(t, func() { require.NoError(t, start(false, nil, nil, reduced), "the newer release has not written") })

			require.NoError(t, start(false, nil, full, full))
			asOlder(t, func() {
				var rejected *savepoint.KindError
				require.ErrorAs(t, start(false, nil, nil, nil), &rejected)
				assert.Len(t, rejected.Problems, 2)
				assert.ErrorContains(t, rejected, "SAVEPOINT_ACCEPT_LOSS_OF='"+strings.Join(acceptedIf(true), ",")+"'")
				require.NoError(t, start(true, nil, nil, reduced))
				for _, field := range lost {
					assert.ErrorContains(t, rejected, field)
					assert.Contains(t, log.String(), "field="+field)
				}
				require.ErrorContains(t, start(false, lost[:1], nil, nil), "field say")
				require.NoError(t, start(false, lost, nil, reduced))
			})
			require.NoError(t, start(false, nil, nil, full), "reading loses nothing")

			asOlder(t, func() { require.NoError(t, start(true, nil, &testpb.Everything{Move: passed.Move}, passed)) })
			require.NoError(t, start(false, nil, nil, passed), "the corrected release passes its rehearsal")
		})
	}
}

// A Down function works with the newer release's messages, so its result keeps their added fields.
func TestRollback_MajorVersion(t *testing.T) {
	v1, v2 := savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)
	full := &testpb.Everything{ByName: map[string]*testpb.Card{"ann": {Rank: 7, Suit: testpb.Suit_HEARTS}}}
	reduced := &testpb.Everything{ByName: map[string]*testpb.Card{"ann": {Rank: 7}}}
	type migrator interface {
		Migrate(context.Context, savepoint.MigrateOptions) (*savepoint.MigrateReport, error)
	}
	// Each function registers a version of the kind. The newer one stores the game.
	for name, use := range map[string]func(*savepoint.DB, savepoint.Version, []string) (migrator, board, error){
		"events": func(db *savepoint.DB, v savepoint.Version, without []string) (migrator, board, error) {
			k, same := boardKind(without), savepoint.StructMigration(func(b board) (board, error) { return b, nil })
			if k.Version = v; v == v2 {
				k.Migrations = []savepoint.Migration{{From: v1, To: v2, Up: same, Down: same}}
			}
			s, err := savepoint.Register(db, k)
			if err == nil && v == v2 {
				_, err = s.Append(t.Context(), "g", merged{full})
			}
			if err != nil {
				return nil, board{}, err
			}
			st, err := s.Load(t.Context(), "g")
			return s, st.Value, err
		},
		"keep": func(db *savepoint.DB, v savepoint.Version, without []string) (migrator, board, error) {
			k, same := keep.Kind[board]{Name: "board", Version: v, Without: without}, func(b *board) (*board, error) { return b, nil }
			if v == v2 {
				k.Migrations = []keep.Migration{{From: v1, To: v2, Up: same, Down: same}}
			}
			s, err := keep.Register(db, k)
			if err == nil && v == v2 {
				_, err = s.Save(t.Context(), "g", &board{full})
			}
			if err != nil {
				return nil, board{}, err
			}
			st, err := s.Load(t.Context(), "g")
			if err != nil {
				return nil, board{}, err
			}
			return s.Machines(), *st.Value, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "boards.db")
			start := func(v savepoint.Version, accept bool, without ...string) (board, error) {
				db, err := savepoint.Open(path, &savepoint.Options{AcceptLossOf: acceptedIf(accept), Logger: slog.New(slog.DiscardHandler)})
				require.NoError(t, err)
				defer db.Close()
				s, b, err := use(db, v, without)
				if err == nil && v == v2 {
					_, err = s.Migrate(t.Context(), savepoint.MigrateOptions{To: v1})
				}
				return b, err
			}
			_, err := start(v2, false)
			require.NoError(t, err)
			asOlder(t, func() {
				_, err := start(v1, false)
				assert.ErrorAs(t, err, new(*savepoint.KindError))
				assert.ErrorContains(t, err, "SAVEPOINT_ACCEPT_LOSS_OF='"+strings.Join(acceptedIf(true), ",")+"'")
				b, err := start(v1, true)
				require.NoError(t, err)
				assert.True(t, proto.Equal(reduced, b.Last), "got %v", b.Last)
				_, err = start(v1, false, "(savepoint.test.Card)#2", "(savepoint.test.Everything)#29")
				assert.NoError(t, err)
			})
			_, err = start(v1, false)
			assert.NoError(t, err, "with the same fields")
		})
	}
}

type counted merged

func (counted) Apply(n *int, _ savepoint.Meta) error { *n++; return nil }

func TestRollback_MessageOnlyInAnEvent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "counts.db")
	kind := savepoint.Kind[int]{Name: "count", Events: savepoint.Events[int]{"counted": counted{}}, Unrecorded: true}
	db, s := open(t, path, kind)
	_, err := s.Append(t.Context(), "g", counted{everything()})
	require.NoError(t, errors.Join(err, db.Close()))
	asOlder(t, func() {
		db, err := savepoint.Open(path, nil)
		require.NoError(t, err)
		defer db.Close()
		_, err = savepoint.Register(db, kind)
		assert.ErrorContains(t, err, "field suit")
	})
}

func TestMessages_Lost(t *testing.T) {
	card, renamed := messagesOf(reflect.TypeFor[testpb.Card]()), messagesOf(reflect.TypeFor[testpb.RenamedCard]())
	assert.Empty(t, renamed.Lost(card))
	assert.Equal(t, []codec.LostMessageField{{Path: "(savepoint.test.Card)#3", Name: "owner"}}, card.Lost(renamed))
	assert.Empty(t, messagesOf(reflect.TypeFor[testpb.ShortCard]()).Lost(card), "the number is reserved")
	assert.Empty(t, card.Lost(nil), "earlier releases stored no description")
}

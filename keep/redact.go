package keep

import (
	"context"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec/graph"
)

// Redact rewrites the history of a game, to remove a player's name, for example. It calls fn once
// for each record, oldest first. fn gets a copy of the game as it was after the record, and the
// record's metadata. fn may change anything in the game except its phase. It may also change the
// metadata, as [savepoint.Store.Redact] describes. Redact then recomputes the stored patches (see
// [Patch]), so data that fn removes from every state also disappears from the patches.
//
// A game in memory is not saved again until it has the redacted state. Set Kind.Repaired, or hold
// its lock during the call and [Store.Reload] it afterwards. Kind.Attach is not called for the
// copies.
//
// Archived records are first brought back into the log. fn is also called for the snapshot at which
// a fork or a compacted log starts, and for earlier snapshots. Their metadata has only Kind, ID and
// Seq. The game is locked during the calls for records, so those must not use the database. A
// rollback may have stored the game in two versions, and fn is then called for each of them.
//
// fn cannot see a field that Kind.Without or a migration has dropped. Its text is removed from the
// game itself and from the structs in which fn replaces text, and stays in other players' structs.
// If it is unclear whose it is, Redact changes nothing and names the field in its error; see
// docs/PRIVACY.md.
//
// The errors and limits are the same as for savepoint.Store.Redact.
func (s *Store[T]) Redact(ctx context.Context, id string, fn func(game *T, meta *savepoint.Meta) error) error {
	edit := func(doc []byte, meta any) (before, after []byte, err error) {
		ids := &graph.Identities{Deterministic: true}
		game, err := s.decode(id, &Document{doc}, ids)
		if err == nil {
			before, err = s.typ.encode(nil, game, ids)
		}
		if err == nil {
			err = fn(game, meta.(*savepoint.Meta))
		}
		if err == nil {
			after, err = s.typ.encode(nil, game, ids)
		}
		return before, after, err
	}
	return s.bridge.RedactGame(ctx, s.typ.Name, id, &bridge.Redaction{Edit: edit})
}

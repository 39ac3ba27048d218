package ownership

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

var (
	original = Place{"host", "/a.db", 1, 1}
	copied   = Place{"host", "/b.db", 2, 2}
)

// at describes an empty database without a backup.
func at(p Place) Opening {
	return Opening{Place: p,
		Inherited:   func() (tag [4]byte, ok bool) { return tag, false },
		HasMachines: func() (bool, error) { return false, nil }}
}

func load(t *testing.T, s notes.Store, db Opening) *Owner {
	t.Helper()
	o := new(Owner)
	require.NoError(t, o.Load(t.Context(), s, db))
	return o
}

func stored(t *testing.T, s notes.Store) Claim {
	t.Helper()
	return load(t, s, Opening{ReadOnly: true}).Claim
}

func TestOwner_Load_KeepsTheTag(t *testing.T) {
	s := notes.Store{Engine: memory.New()}
	first := load(t, s, at(original))
	assert.NotZero(t, first.Tag)
	filled := at(original)
	filled.HasMachines = func() (bool, error) { return true, nil }
	assert.Equal(t, first, load(t, s, filled), "machines that were created under the tag are not untagged")
}

func TestOwner_Load_GivesACopyItsOwnTag(t *testing.T) {
	s := notes.Store{Engine: memory.New()}
	first := load(t, s, at(original))
	reader := at(copied)
	reader.ReadOnly = true
	assert.Equal(t, first, load(t, s, reader), "a reader changes nothing")

	second := load(t, s, at(copied))
	assert.Equal(t, second.Claim, stored(t, s))
	assert.True(t, second.Owns(second.HexTag(), false))
	assert.False(t, second.Owns(first.HexTag(), true))
	assert.True(t, second.MayOwn(first.HexTag()))
	assert.False(t, first.MayOwn(second.HexTag()))
	assert.ErrorContains(t, second.MayBelongToOthers(), "/a.db on host")

	second.OnlyUser = true
	assert.True(t, second.Owns(first.HexTag(), false))
	assert.NoError(t, second.MayBelongToOthers())
}

func TestOwner_Load_InheritsTheTagOfARetiredCopy(t *testing.T) {
	s := notes.Store{Engine: memory.New()}
	first, second := load(t, s, at(original)), load(t, s, at(copied))
	restored := at(copied)
	restored.Inherited = func() ([4]byte, bool) { return first.Tag, true }
	heir := load(t, s, restored)
	assert.Equal(t, first.Tag, heir.Tag)
	assert.Equal(t, [][4]byte{second.Tag}, heir.Older)

	fresh := load(t, notes.Store{Engine: memory.New()}, restored)
	assert.NotEqual(t, first.Tag, fresh.Tag, "a database without a claim inherits nothing")
}

func TestOwner_Load_LeavesACorruptClaim(t *testing.T) {
	s := notes.Store{Engine: memory.New()}
	require.NoError(t, s.Engine.SetNote(t.Context(), "outside", []byte("\xc1")))
	var o Owner
	assert.ErrorIs(t, o.Load(t.Context(), s, at(original)), engine.ErrCorrupt)
	require.NoError(t, o.ClaimNewFile(t.Context(), s))
	b, err := s.Engine.Note(t.Context(), "outside")
	require.NoError(t, err)
	assert.Equal(t, "\xc1", string(b))
}

func TestOwner_Owns_UntaggedDataNeedsProof(t *testing.T) {
	s := notes.Store{Engine: memory.New()}
	old := at(original)
	assert.False(t, load(t, notes.Store{Engine: memory.New()}, old).MayOwn(""), "the database has always had a tag")
	old.HasMachines = func() (bool, error) { return true, nil }
	o := load(t, s, old)
	assert.True(t, o.MayOwn(""))
	assert.True(t, o.Owns("", true))
	assert.False(t, o.Owns("", false))
	assert.False(t, load(t, s, at(copied)).Owns("", true), "the original has the same records")
}

func newFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "games.db")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	return path
}

func TestOwner_ClaimNewFile(t *testing.T) {
	s := notes.Store{Engine: memory.New()}
	path := newFile(t)
	o := load(t, s, at(PlaceOf(path)))
	require.NoError(t, os.Rename(newFile(t), path))
	require.NoError(t, o.ClaimNewFile(t.Context(), s))
	assert.Equal(t, Claim{Tag: o.Tag, Place: PlaceOf(path)}, stored(t, s))
}

func TestOwner_Succeed(t *testing.T) {
	s := notes.Store{Engine: memory.New()}
	path := newFile(t)
	temp := newFile(t)
	first := load(t, s, at(PlaceOf(path)))
	staged := load(t, s, at(PlaceOf(temp)))
	require.NoError(t, staged.Succeed(t.Context(), s, first, temp))
	require.NoError(t, os.Rename(temp, path))
	assert.Equal(t, Claim{Tag: first.Tag, Place: PlaceOf(path)}, staged.Claim)
	assert.Equal(t, staged.Claim, stored(t, s))
}

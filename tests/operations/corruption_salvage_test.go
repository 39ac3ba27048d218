package operations_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/salvage"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// salvagedFile is what the child process reports about a file that was salvaged.
type salvagedFile struct {
	Wrong   string              // what is wrong; "" = nothing
	Tree    bool                // the latest transaction was found
	Records map[string][]uint64 // the seqs in the new file, by machine
}

// salvageOne salvages a corrupt file and reads everything in the new one. It reports a record or
// state that was never written, and a machine that ends too early without being in the salvage
// report.
func salvageOne(path string) (out salvagedFile) {
	ctx := context.Background()
	to := path + ".salvaged"
	defer os.Remove(to)
	rep, err := salvage.File(ctx, path, to, nil)
	if err != nil {
		return salvagedFile{Wrong: err.Error()}
	}
	out = salvagedFile{Tree: rep.Tree, Records: map[string][]uint64{}}
	damaged := map[string]salvage.Machine{}
	for _, m := range rep.Damaged {
		damaged[m.ID] = m
	}
	db, err := savepoint.Open(to, &savepoint.Options{Journal: -1})
	if err != nil {
		return salvagedFile{Wrong: err.Error()}
	}
	defer db.Close()
	s, err := savepoint.Register(db, ledger.Kind(7))
	if err != nil {
		return salvagedFile{Wrong: err.Error()}
	}
	wrong := func(format string, args ...any) { out.Wrong += fmt.Sprintf(format, args...) + "; " }
	for h, err := range s.List(ctx, savepoint.ListOptions{}) {
		if err != nil {
			wrong("list: %v", err)
			break
		}
		id := h.ID
		m, named := damaged[id]
		for rec, err := range s.Events(ctx, id, savepoint.EventRange{}) {
			var gap *savepoint.GapError
			switch {
			case errors.As(err, &gap):
			case err != nil:
				wrong("events of %s: %v", id, err)
			case rec.Event != ledger.Entry(int(rec.Seq)):
				wrong("%s: event %d is %+v", id, rec.Seq, rec.Event)
			default:
				out.Records[id] = append(out.Records[id], rec.Seq)
			}
		}
		st, err := s.Load(ctx, id)
		if err != nil && (!named || m.Newest) {
			wrong("load %s, which is named %v: %v", id, named, err)
		}
		if err != nil {
			if r, err := s.Recover(ctx, id, savepoint.RecoverOptions{Partial: true}); err != nil {
				wrong("recover %s: %v", id, err)
			} else if st, err = s.Load(ctx, id); err != nil || st.Value != ledger.After(int(r.Seq)) {
				wrong("%s recovered to %d is %+v, %v", id, r.Seq, st, err)
			}
		} else if st.Value != ledger.After(int(st.Seq)) {
			wrong("%s at %d is %+v", id, st.Seq, st.Value)
		} else if st.Seq < pageEvents && !named && rep.Closed {
			wrong("%s is at %d, and the report does not name it", id, st.Seq)
		}
		if _, err := s.Append(ctx, id, ledger.Entry(int(st.Seq)+1)); err != nil {
			wrong("append to %s: %v", id, err)
		}
	}
	return out
}

// salvageFile returns a file with machines of pageEvents events, one machine that was purged, and
// one that was purged and recreated. If clean is set, the file was closed. Otherwise it is a copy
// of an open file.
func salvageFile(t testing.TB, clean bool) []byte {
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, ledger.Kind(7), &savepoint.Options{Journal: 64 << 10, NoCompression: true})
	ids := []string{"again", "gone"}
	for i := range 20 {
		ids = append(ids, fmt.Sprintf("game-%02d", i))
	}
	for i := 1; i <= pageEvents; i++ {
		for _, id := range ids {
			e := ledger.Entry(i)
			if (id == "again" && i <= pageEvents/2) || id == "gone" {
				e.N += 1000
			}
			if id != "gone" || i <= pageEvents/2 {
				s.Go(t.Context(), id, e)
			}
		}
		if i == pageEvents/2 {
			require.NoError(t, s.Purge(t.Context(), "gone"))
			require.NoError(t, s.Purge(t.Context(), "again"))
			ledger.Write(t, s, "again", 1, pageEvents/2)
		}
		if i%5 == 0 {
			require.NoError(t, db.Flush(t.Context()))
		}
	}
	if !clean {
		path = dbfile.Copied(t, path)
	} else {
		require.NoError(t, db.Close())
	}
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return b
}

// storedUnit holds the bytes that one checksum covers, and the records in them.
type storedUnit struct {
	bytes []byte
	id    string
	seqs  []uint64
}

// unitsOf returns the blocks of an intact file, and the journal records whose contents are in no
// block.
func unitsOf(t *testing.T, b []byte) (units []storedUnit) {
	path := filepath.Join(t.TempDir(), "sound.db")
	require.NoError(t, os.WriteFile(path, b, 0o600))
	names := map[uint64]string{}
	in := map[string]bool{}
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})
	require.NoError(t, err)
	require.NoError(t, db.View(func(tx *bolt.Tx) error {
		require.NoError(t, tx.Bucket([]byte("numbers")).ForEach(func(k, v []byte) error {
			names[binary.BigEndian.Uint64(k)] = string(v[format.HeaderLen+len("xledger"):])
			return nil
		}))
		return tx.Bucket([]byte("events")).ForEach(func(k, v []byte) error {
			h, payload, err := format.ParseValue(v, 1<<20)
			require.NoError(t, err)
			require.Equal(t, format.Raw, h.Codec)
			block, err := format.ParseBlock(payload, h.Seq)
			require.NoError(t, err)
			u := storedUnit{bytes: bytes.Clone(v), id: names[h.Number], seqs: ledger.FromTo(block.First, block.Last)}
			for _, seq := range u.seqs {
				in[fmt.Sprint(u.id, seq)] = true
			}
			units = append(units, u)
			return nil
		})
	}))
	require.NoError(t, db.Close())
	sdb, s := ledger.Reopen(t, path, ledger.Kind(7), &savepoint.Options{ReadOnly: true})
	for h, err := range s.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		for seq := uint64(1); seq <= h.Seq; seq++ {
			if !in[fmt.Sprint(h.ID, seq)] {
				units = append(units, journalUnit(t, b, h.ID, seq))
			}
		}
	}
	require.NoError(t, sdb.Close())
	return units
}

// journalUnit returns the latest journal record that contains the given event.
func journalUnit(t *testing.T, b []byte, id string, seq uint64) storedUnit {
	best := storedUnit{id: id, seqs: []uint64{seq}}
	newest := uint64(0)
	for at := 0; at+48 < len(b); at += 4096 {
		if string(b[at+16:at+20]) != "svpr" {
			continue
		}
		n := int(binary.BigEndian.Uint32(b[at+20:]))
		unit := b[at:min(len(b), at+48+n+16*(n/4000+1))]
		if lsn := binary.BigEndian.Uint64(unit); lsn > newest && bytes.Contains(unit, []byte(ledger.Entry(int(seq)).Text)) && bytes.Contains(unit, []byte("ledger"+id)) {
			newest, best.bytes = lsn, unit
		}
	}
	require.NotNil(t, best.bytes, "%s %d", id, seq)
	return best
}

// salvageDamages lists ways to corrupt a file in addition to pageDamages.
var salvageDamages = []struct {
	name string
	do   func(r *rand.Rand, p *pagesOf) []byte
}{
	{"both meta pages lost", func(_ *rand.Rand, p *pagesOf) []byte { clear(p.b[:2*p.size]); return p.b }},
	{"many pages lost", func(r *rand.Rand, p *pagesOf) []byte {
		for range 1 + r.IntN(10) {
			clear(p.at(pick(r, p.tree))[:p.size])
		}
		return p.b
	}},
	{"zeros over a part", func(r *rand.Rand, p *pagesOf) []byte {
		from := r.IntN(len(p.b))
		clear(p.b[from:min(len(p.b), from+r.IntN(len(p.b)/3))])
		return p.b
	}},
	{"garbage in between", func(r *rand.Rand, p *pagesOf) []byte {
		from := r.IntN(len(p.b))
		garbage := make([]byte, r.IntN(10_000))
		for i := range garbage {
			garbage[i] = byte(r.Uint32())
		}
		return append(append(append([]byte(nil), p.b[:from]...), garbage...), p.b[from:]...)
	}},
	{"the list of buckets lost", func(r *rand.Rand, p *pagesOf) []byte {
		root := int(binary.NativeEndian.Uint64(p.b[16+16:]))
		if r.IntN(2) == 0 {
			root = int(binary.NativeEndian.Uint64(p.b[p.size+16+16:]))
		}
		clear(p.at(root)[:p.size])
		return p.b
	}},
}

// TestDamage_Salvage corrupts files at random and salvages them in a child process. The salvage
// must not invent anything, and must recover 99% of the records whose bytes are intact.
// SAVEPOINT_PAGES, SAVEPOINT_SEED and SAVEPOINT_PAGES_KEEP work as in TestDamage_Pages.
func TestDamage_Salvage(t *testing.T) {
	if os.Getenv(pageChild) != "" {
		serveLines(os.Stdin, os.Stdout, func(path string) string {
			b, err := json.Marshal(salvageOne(path))
			if err != nil {
				return err.Error()
			}
			return string(b)
		})
		return
	}
	files, seed := long.N(t, long.Pick(8, 24), 1000), long.Seed(t)
	if n, err := strconv.Atoi(os.Getenv("SAVEPOINT_PAGES")); err == nil {
		files = n
	}
	var sound []*pagesOf
	var units [][]storedUnit
	for _, clean := range []bool{true, false} {
		b := salvageFile(t, clean)
		sound = append(sound, takeApart(t, b, os.Getpagesize()))
		units = append(units, unitsOf(t, b))
	}
	c := startPageChild(t)
	path := filepath.Join(t.TempDir(), "damaged.db")
	damages := append(append(salvageDamages[:0:0], salvageDamages...), pageDamages...)
	whole, there, back := map[string]int{}, map[string]int{}, map[string]int{}
	for i := range files {
		r := rand.New(rand.NewPCG(seed, uint64(i)))
		which := r.IntN(len(sound))
		p := *sound[which]
		p.b = bytes.Clone(p.b)
		how := damages[i%len(damages)]
		if len(p.branch) == 0 && how.name == "a child" {
			continue
		}
		bad := how.do(r, &p)
		require.NoError(t, os.WriteFile(path, bad, 0o600))
		answer := c.try(t, path)
		var got salvagedFile
		if err := json.Unmarshal([]byte(answer), &got); err != nil {
			got.Wrong = answer
			c = startPageChild(t)
		}
		if got.Wrong != "" {
			if keep := os.Getenv("SAVEPOINT_PAGES_KEEP"); keep != "" {
				_ = os.WriteFile(filepath.Join(keep, fmt.Sprintf("%d-%d.db", seed, i)), bad, 0o600)
			}
			require.NotEqual(t, "HANGS", answer, "seed %d, file %d, %s", seed, i, how.name)
			// Salvage may reject a file that was cut off so early that none of its data is left.
			if rejected := got.Records == nil; !rejected || how.name != "cut off" || len(bad) > 100_000 {
				t.Errorf("seed %d, file %d, %s, clean %v: %s", seed, i, how.name, which == 0, got.Wrong)
			}
			continue
		}
		if len(got.Records["gone"]) > 0 {
			back[how.name]++
		}
		n, m := compareSalvaged(units[which], bad, got.Records)
		whole[how.name] += n
		there[how.name] += m
		if m < n {
			t.Logf("file %d, %s, clean %v: %d of %d", i, how.name, which == 0, m, n)
			if keep := os.Getenv("SAVEPOINT_PAGES_KEEP"); keep != "" {
				_ = os.WriteFile(filepath.Join(keep, fmt.Sprintf("%d-%d.db", seed, i)), bad, 0o600)
			}
		}
	}
	all, found := 0, 0
	for _, how := range damages {
		t.Logf("%-30s %6d intact records, %6d salvaged, %d purged machines back", how.name, whole[how.name], there[how.name], back[how.name])
		all, found = all+whole[how.name], found+there[how.name]
	}
	t.Logf("%d of %d intact records: %.2f %%", found, all, 100*float64(found)/float64(max(1, all)))
	assert.GreaterOrEqual(t, found, all*99/100)
}

// TestDamage_SalvageOnlyName salvages a file in which only the name of a machine is left, as can
// happen when a file is truncated. The machine is reported as lost, and is not in the new file.
func TestDamage_SalvageOnlyName(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, ledger.Kind(7), nil)
	ledger.Write(t, s, "g", 1, 3)
	require.NoError(t, db.Close())
	remains := make([]byte, 64<<10)
	dbfile.Edit(t, path, func(tx *bolt.Tx) error {
		_, name := tx.Bucket([]byte("numbers")).Cursor().First()
		require.NotZero(t, copy(remains[20_000:], name))
		return nil
	})
	require.NoError(t, os.WriteFile(path, remains, 0o600))

	rep, err := salvage.File(t.Context(), path, path+".new", nil)
	require.NoError(t, err)
	assert.Equal(t, []salvage.Machine{{Kind: "ledger", ID: "g"}}, rep.Damaged)
	assert.Zero(t, rep.Machines)

	_, s = ledger.Reopen(t, path+".new", ledger.Kind(7), nil)
	for h, err := range s.List(t.Context(), savepoint.ListOptions{}) {
		t.Errorf("the new file lists %q, error %v", h.ID, err)
	}
	ledger.Write(t, s, "g", 1, 1)
}

// compareSalvaged counts the records that have an intact copy in the corrupt file, and how many of
// those were salvaged.
func compareSalvaged(units []storedUnit, bad []byte, records map[string][]uint64) (whole, there int) {
	have := map[string]bool{}
	for id, seqs := range records {
		for _, seq := range seqs {
			have[fmt.Sprint(id, seq)] = true
		}
	}
	for _, u := range units {
		if !bytes.Contains(bad, u.bytes) {
			continue
		}
		for _, seq := range u.seqs {
			whole++
			if have[fmt.Sprint(u.id, seq)] {
				there++
			}
		}
	}
	return whole, there
}

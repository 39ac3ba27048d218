package operations_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

const (
	pageChild  = "SAVEPOINT_PAGE_CHILD"
	pageEvents = 60
)

var pageIDs = []string{"a", "b", "c", "d", "e", "f"}

// serveLines reads file paths from in, one per line, calls try with each, and writes each result to
// out as a line.
func serveLines(in io.Reader, out io.Writer, try func(path string) string) {
	for lines := bufio.NewScanner(in); lines.Scan(); {
		fmt.Fprintln(out, strings.ReplaceAll(try(lines.Text()), "\n", " "))
	}
}

// tryPages opens a corrupt file for reading and then for writing. It returns "served" if everything
// it read was correct or reported as corrupt, "refused" with the error, or "WRONG" with a
// description.
func tryPages(path string) string {
	before, err := os.ReadFile(path)
	if err != nil {
		return "WRONG " + err.Error()
	}
	answer := "served"
	for _, o := range []*savepoint.Options{{ReadOnly: true}, {Journal: 64 << 10}} {
		err := usePages(path, o)
		var wrong *wrongPages
		switch {
		case errors.As(err, &wrong):
			return "WRONG " + err.Error()
		case errors.Is(err, savepoint.ErrCorrupt), errors.Is(err, savepoint.ErrForeign), errors.Is(err, savepoint.ErrNewer):
			after, _ := os.ReadFile(path)
			if answer == "served" && !bytes.Equal(before, after) {
				return "WRONG a refused file was changed: " + err.Error()
			}
			return "refused " + err.Error()
		case err != nil:
			return "WRONG error: " + err.Error()
		}
		before, _ = os.ReadFile(path)
	}
	var mem runtime.MemStats
	if runtime.ReadMemStats(&mem); mem.Sys > 1<<30 {
		return fmt.Sprint("WRONG memory ", mem.Sys)
	}
	return answer
}

// wrongPages is the error for a file that returned wrong data.
type wrongPages struct{ what string }

func (e *wrongPages) Error() string { return e.what }

// usePages reads everything and appends to each usable machine. It returns nil if a machine or a
// call reports corruption, and a wrongPages error for wrong data.
func usePages(path string, o *savepoint.Options) error {
	db, err := savepoint.Open(path, o)
	if err != nil {
		return err
	}
	rep := db.OpenReport()
	s, err := savepoint.Register(db, ledger.Kind(7))
	if err == nil {
		for _, id := range pageIDs {
			if err = usePage(s, id, &rep, o.ReadOnly); err != nil {
				break
			}
		}
	}
	if damaged(err) {
		err = nil
	}
	if cerr := db.Close(); err == nil && cerr != nil && !damaged(cerr) {
		return fmt.Errorf("close: %w", cerr)
	}
	return err
}

// damaged reports whether err indicates corruption.
func damaged(err error) bool {
	var gap *savepoint.GapError
	return errors.Is(err, savepoint.ErrCorrupt) || errors.Is(err, savepoint.ErrQuarantined) || errors.Is(err, savepoint.ErrStopped) ||
		errors.Is(err, savepoint.ErrInDoubt) || errors.As(err, &gap)
}

// usePage checks one machine of a corrupt file, and appends to it unless the file is read-only.
func usePage(s *savepoint.Store[ledger.State], id string, rep *savepoint.OpenReport, readOnly bool) error {
	ctx := context.Background()
	st, err := s.Load(ctx, id)
	switch {
	case damaged(err):
		return nil
	case errors.Is(err, savepoint.ErrNotFound) && rep.DamagedHeads > 0:
		return nil // the ID in its head is corrupt, and the report says so
	case err != nil:
		return &wrongPages{fmt.Sprintf("load %s: %v", id, err)}
	case st.Value != ledger.After(int(st.Seq)):
		return &wrongPages{fmt.Sprintf("%s at %d is %+v", id, st.Seq, st.Value)}
	case st.Seq < pageEvents && !rep.MetaDamaged:
		return &wrongPages{fmt.Sprintf("%s is at seq %d only, and nothing reports damage", id, st.Seq)}
	}
	seq := uint64(0)
	for rec, err := range s.Events(ctx, id, savepoint.EventRange{}) {
		if damaged(err) {
			return nil
		}
		if err != nil {
			return &wrongPages{fmt.Sprintf("events of %s: %v", id, err)}
		}
		if seq++; rec.Seq != seq || rec.Event != ledger.Entry(int(seq)) {
			return &wrongPages{fmt.Sprintf("%s: event %d is %+v", id, seq, rec)}
		}
	}
	if seq != st.Seq {
		return &wrongPages{fmt.Sprintf("%s has %d events, is at %d", id, seq, st.Seq)}
	}
	if readOnly {
		return nil
	}
	_, err = s.Append(ctx, id, ledger.Entry(int(st.Seq)+1))
	if err != nil && !damaged(err) {
		return &wrongPages{fmt.Sprintf("append to %s: %v", id, err)}
	}
	return nil
}

// pageFile returns a file with many pages, which are in the same places in every run. If clean is
// set, the file was closed. Otherwise it is a copy of an open file, with records in its journal.
func pageFile(t *testing.T, pageSize int, clean bool) []byte {
	path := filepath.Join(t.TempDir(), "game.db")
	clock := dbtest.NewClock() // The time between two records affects their length.
	play := func(journal int64, from, to int) *savepoint.DB {
		db, s := ledger.Reopen(t, path, ledger.Kind(7), &savepoint.Options{Journal: journal, NoCompression: true, Now: clock.Now})
		for i := from; i <= to; i++ {
			for _, id := range pageIDs {
				dbtest.Must(t)(s.Append(t.Context(), id, ledger.Entry(i)))
			}
		}
		return db
	}
	// The journal gets too few records for a checkpoint, which would start at an arbitrary moment.
	require.NoError(t, play(-1, 1, pageEvents-1).Close())
	if db := play(64<<10, pageEvents, pageEvents); clean {
		require.NoError(t, db.Close())
	}
	return dbfile.WithFixedLayout(t, dbfile.Copied(t, path), pageSize)
}

// TestDamage_Pages_SameLayout checks that a seed repeats a failure of TestDamage_Pages.
func TestDamage_Pages_SameLayout(t *testing.T) {
	t.Parallel()
	for size, clean := range map[int]bool{4096: true, 1024: false} {
		layout := func() (headers []string) {
			p := takeApart(t, pageFile(t, size, clean), size)
			for _, id := range append(p.tree, p.free) {
				headers = append(headers, string(p.at(id)[:16]))
			}
			return headers
		}
		require.Equal(t, layout(), layout())
	}
}

// pagesOf holds the contents of a file and its page numbers by bbolt page type.
type pagesOf struct {
	b      []byte
	size   int
	tree   []int // branch and leaf pages in use
	branch []int // the branch pages in tree
	free   int   // the page of the free list
}

// takeApart finds the pages of an intact file.
func takeApart(t testing.TB, b []byte, size int) *pagesOf {
	p := &pagesOf{b: b, size: size}
	// Use the later of the two meta pages. The free list is at offset 48, the page count at 56 and
	// the transaction ID at 64.
	meta := b[:80]
	if second := b[size : size+80]; binary.NativeEndian.Uint64(second[64:]) > binary.NativeEndian.Uint64(meta[64:]) {
		meta = second
	}
	p.free = int(binary.NativeEndian.Uint64(meta[48:]))
	list := p.at(p.free)
	unused := map[int]bool{p.free: true}
	for i := range int(binary.NativeEndian.Uint16(list[10:])) {
		unused[int(binary.NativeEndian.Uint64(list[16+8*i:]))] = true
	}
	for id := 2; id < int(binary.NativeEndian.Uint64(meta[56:])); id++ {
		if unused[id] {
			continue
		}
		page := p.at(id)
		require.EqualValues(t, id, binary.NativeEndian.Uint64(page))
		p.tree = append(p.tree, id)
		if binary.NativeEndian.Uint16(page[8:]) == 1 {
			p.branch = append(p.branch, id)
		}
		id += int(binary.NativeEndian.Uint32(page[12:]))
	}
	return p
}

// at returns the bytes from the start of a page to the end of the file.
func (p *pagesOf) at(id int) []byte { return p.b[id*p.size:] }

// metas changes both meta pages and recomputes their checksums.
func (p *pagesOf) metas(change func(meta []byte)) {
	for i := range 2 {
		m := p.b[i*p.size+16:]
		change(m)
		h := fnv.New64a()
		h.Write(m[:56])
		binary.NativeEndian.PutUint64(m[56:], h.Sum64())
	}
}

// pageDamages lists the ways to corrupt a file. Each function receives a copy and returns the
// corrupt contents.
var pageDamages = []struct {
	name string
	do   func(r *rand.Rand, p *pagesOf) []byte
}{
	{"a byte of a page's header", func(r *rand.Rand, p *pagesOf) []byte {
		p.at(pick(r, p.tree))[r.IntN(16)] ^= byte(1 + r.IntN(255))
		return p.b
	}},
	{"a number of a page's header", func(r *rand.Rand, p *pagesOf) []byte {
		page := p.at(pick(r, append(p.tree, p.free)))
		switch r.IntN(4) {
		case 0:
			binary.NativeEndian.PutUint64(page, odd(r))
		case 1:
			binary.NativeEndian.PutUint16(page[8:], uint16([]int{0, 1, 2, 4, 16, 3, 0xffff}[r.IntN(7)]))
		case 2:
			binary.NativeEndian.PutUint16(page[10:], uint16(odd(r)))
		case 3:
			binary.NativeEndian.PutUint32(page[12:], uint32(odd(r)))
		}
		return p.b
	}},
	{"a byte of an element", func(r *rand.Rand, p *pagesOf) []byte {
		page := p.at(pick(r, p.tree))
		if n := int(binary.NativeEndian.Uint16(page[10:])); n > 0 {
			page[16+r.IntN(n*16)] ^= byte(1 + r.IntN(255))
		}
		return p.b
	}},
	{"a number of an element", func(r *rand.Rand, p *pagesOf) []byte {
		page := p.at(pick(r, p.tree))
		if n := int(binary.NativeEndian.Uint16(page[10:])); n > 0 {
			binary.NativeEndian.PutUint32(page[16+4*r.IntN(n*4):], uint32(odd(r)))
		}
		return p.b
	}},
	{"a child", func(r *rand.Rand, p *pagesOf) []byte { // it may point to any page of the tree: an unrelated one, an ancestor or the page itself
		page := p.at(pick(r, p.branch))
		n := int(binary.NativeEndian.Uint16(page[10:]))
		binary.NativeEndian.PutUint64(page[16+r.IntN(n)*16+8:], uint64(pick(r, p.tree)))
		return p.b
	}},
	{"any byte in use", func(r *rand.Rand, p *pagesOf) []byte {
		p.at(pick(r, p.tree))[r.IntN(p.size)] ^= byte(1 + r.IntN(255))
		return p.b
	}},
	{"a page of zeros", func(r *rand.Rand, p *pagesOf) []byte {
		clear(p.at(pick(r, append(p.tree, p.free, 0, 1)))[:p.size])
		return p.b
	}},
	{"a page of garbage", func(r *rand.Rand, p *pagesOf) []byte {
		page := p.at(pick(r, append(p.tree, p.free)))
		for i := r.IntN(2) * 16; i < p.size; i++ {
			page[i] = byte(r.Uint32())
		}
		return p.b
	}},
	{"a sector of zeros", func(r *rand.Rand, p *pagesOf) []byte {
		clear(p.at(pick(r, p.tree))[r.IntN(p.size/512)*512:][:512])
		return p.b
	}},
	{"two pages changed places", func(r *rand.Rand, p *pagesOf) []byte {
		one, two := p.at(pick(r, p.tree))[:p.size], p.at(pick(r, p.tree))[:p.size]
		was := bytes.Clone(one)
		copy(one, two)
		copy(two, was)
		if r.IntN(2) == 0 { // give each page the number of its new location
			copy(two[:8], one[:8])
			copy(one[:8], was[:8])
		}
		return p.b
	}},
	{"a page over another", func(r *rand.Rand, p *pagesOf) []byte {
		one, two := p.at(pick(r, append(p.tree, p.free)))[:p.size], p.at(pick(r, append(p.tree, p.free)))[:p.size]
		copy(one[8:], two[8:])
		return p.b
	}},
	{"the free list", func(r *rand.Rand, p *pagesOf) []byte {
		page := p.at(p.free)
		n := int(binary.NativeEndian.Uint16(page[10:]))
		if n == 0 || r.IntN(3) == 0 { // add an entry
			n++
			binary.NativeEndian.PutUint16(page[10:], uint16(n))
		}
		binary.NativeEndian.PutUint64(page[16+r.IntN(n)*8:], uint64(pick(r, append(p.tree, p.free, 0, 1, len(p.b)/p.size))))
		return p.b
	}},
	{"a byte of a meta page", func(r *rand.Rand, p *pagesOf) []byte {
		p.b[r.IntN(2)*p.size+r.IntN(80)] ^= byte(1 + r.IntN(255))
		return p.b
	}},
	{"a number of the meta pages", func(r *rand.Rand, p *pagesOf) []byte {
		at := 4 * r.IntN(14)
		v := odd(r)
		if r.IntN(2) == 0 {
			v = uint64(pick(r, append(p.tree, p.free)))
		}
		p.metas(func(m []byte) { binary.NativeEndian.PutUint32(m[at:], uint32(v)) })
		return p.b
	}},
	{"cut off", func(r *rand.Rand, p *pagesOf) []byte {
		n := r.IntN(len(p.b)/p.size) * p.size
		return p.b[:n+r.IntN(2)*r.IntN(p.size)]
	}},
}

// pick returns one of the numbers.
func pick(r *rand.Rand, from []int) int { return from[r.IntN(len(from))] }

// odd returns a number that is rarely valid as a length or a page number: small, near a power of
// two, huge or random.
func odd(r *rand.Rand) uint64 {
	switch r.IntN(4) {
	case 0:
		return r.Uint64N(40)
	case 1:
		return 1<<r.IntN(64) - r.Uint64N(2)
	case 2:
		return ^uint64(0) - r.Uint64N(40)
	}
	return r.Uint64()
}

// TestDamage_Pages corrupts the pages of files at random. No file may crash or hang the process
// that opens it, a rejected file must stay unchanged, and all returned data must be correct.
// SAVEPOINT_PAGES sets the number of files, SAVEPOINT_SEED selects them, and SAVEPOINT_PAGES_KEEP
// names a directory for those that fail.
//
// The test also runs as the child process that opens the files, so that a panic, hang or fault in
// bbolt affects only the child.
func TestDamage_Pages(t *testing.T) {
	t.Parallel()
	if os.Getenv(pageChild) != "" {
		serveLines(os.Stdin, os.Stdout, tryPages)
		return
	}
	files, seed := long.N(t, long.Pick(40, 120), 2400), long.Seed(t)
	if n, err := strconv.Atoi(os.Getenv("SAVEPOINT_PAGES")); err == nil {
		files = n
	}
	sound := []*pagesOf{
		takeApart(t, pageFile(t, os.Getpagesize(), true), os.Getpagesize()), takeApart(t, pageFile(t, os.Getpagesize(), false), os.Getpagesize()),
		takeApart(t, pageFile(t, 1024, true), 1024), takeApart(t, pageFile(t, 1024, false), 1024),
	}
	for _, p := range sound {
		require.NotZero(t, p.free)
	}
	require.NotEmpty(t, sound[3].branch)
	c := startPageChild(t)
	path := filepath.Join(t.TempDir(), "damaged.db")
	for _, p := range sound {
		require.NoError(t, os.WriteFile(path, p.b, 0o600))
		require.Equal(t, "served", c.try(t, path), "not damaged")
	}
	refused, served := map[string]int{}, map[string]int{}
	for i := range files {
		r := rand.New(rand.NewPCG(seed, uint64(i)))
		p := *sound[r.IntN(len(sound))]
		how := pageDamages[i%len(pageDamages)]
		if len(p.branch) == 0 && how.name == "a child" {
			p = *sound[3]
		}
		p.b = bytes.Clone(p.b)
		bad := how.do(r, &p)
		require.NoError(t, os.WriteFile(path, bad, 0o600))
		switch answer := c.try(t, path); {
		case answer == "served":
			served[how.name]++
		case strings.HasPrefix(answer, "refused "):
			refused[how.name]++
		default:
			if keep := os.Getenv("SAVEPOINT_PAGES_KEEP"); keep != "" {
				_ = os.WriteFile(filepath.Join(keep, fmt.Sprintf("%d-%d.db", seed, i)), bad, 0o600)
			}
			t.Errorf("seed %d, file %d, %s: %s", seed, i, how.name, answer)
			require.NotEqual(t, "HANGS", answer, "no time is left for the other files")
			c = startPageChild(t)
		}
	}
	for _, how := range pageDamages {
		t.Logf("%-30s %5d refused %5d served", how.name, refused[how.name], served[how.name])
	}
}

// pageChildProcess is the process that opens corrupt files.
type pageChildProcess struct {
	cmd     *exec.Cmd
	in      io.WriteCloser
	answers chan string
	said    *bytes.Buffer
}

// startPageChild starts the test t as the child process.
func startPageChild(t *testing.T) *pageChildProcess {
	t.Helper()
	c := &pageChildProcess{cmd: exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=0"), answers: make(chan string, 1), said: new(bytes.Buffer)}
	c.cmd.Env = append(os.Environ(), pageChild+"=1")
	c.cmd.Stderr = c.said
	var err error
	c.in, err = c.cmd.StdinPipe()
	require.NoError(t, err)
	out, err := c.cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, c.cmd.Start())
	go func() {
		defer close(c.answers)
		lines := bufio.NewScanner(out)
		for lines.Buffer(nil, 1<<20); lines.Scan(); {
			c.answers <- lines.Text()
		}
		_ = lines.Err() // the child was killed, or try notices the missing answer
	}()
	t.Cleanup(c.end)
	return c
}

func (c *pageChildProcess) end() {
	c.in.Close()
	_ = c.cmd.Process.Kill()
	_ = c.cmd.Wait()
}

// try returns the child's result for a file, or "DIED" or "HANGS" with details.
func (c *pageChildProcess) try(t *testing.T, path string) string {
	t.Helper()
	if _, err := fmt.Fprintln(c.in, path); err != nil {
		return "DIED " + err.Error()
	}
	select {
	case answer, ok := <-c.answers:
		if !ok {
			c.end()
			return "DIED " + c.said.String()
		}
		return answer
	case <-long.Hung(t):
		c.end()
		return "HANGS"
	}
}

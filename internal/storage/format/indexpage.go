package format

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/bits"
	"slices"

	"github.com/liap-tui/savepoint/internal/storage/wire"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// An index page is the payload that maps consecutive positions to their records:
// machine number and seq, time, and hashes of the terms. It is a hint: where it
// differs from the records themselves, the records are right. Its first position
// is in the value's header. uv is a uvarint, ± a zigzag varint, other numbers are
// big-endian:
//
//	shape 2, uv number of entries, uv number of distinct terms
//	for each of the terms   known 1, kind 4, name 4, from 4, to 4, origin 1
//	for each entry          index of its terms: 1, or 2 if there are more than 256 terms
//	for each entry          actor 2
//	for each entry          uv pos - previous, uv machine number, uv seq, ± time - previous
//	fields                  for further terms of the records, such as tags
//
// For the first entry, the previous position is the page's first one, and the
// previous time is 0.

// IndexEntry is one entry of an index page. It identifies the record at one position by machine
// number and seq, and holds the record's terms.
type IndexEntry struct {
	Pos, Number, Seq uint64
	Time             int64
	Terms            TermHashes
}

// TermHashes holds hashes of the terms of a record, which are the fields that queries filter on.
// Records with equal terms have equal hashes, but records with equal hashes may have different
// terms. The zero value stands for a record whose terms are not known.
type TermHashes struct {
	Known          bool   // all fields are set; otherwise only Kind is
	Kind           uint32 // the number of the kind
	Name, From, To uint32
	Origin         uint8 // the value itself
	Actor          uint16
}

// HashTerm returns the hash of an event name or a phase, for TermHashes.
func HashTerm(term []byte) uint32 { return crc32.Checksum(term, castagnoli) }

// HashActor returns the hash of an actor.
func HashActor(actor []byte) uint16 {
	n := HashTerm(actor)
	return uint16(n ^ n>>16)
}

// MaxPageEntries is the maximum number of entries in an index page.
const MaxPageEntries = 4096

// PageLimit is an upper bound on the size of an index page, in bytes.
const PageLimit = MaxPageEntries * (termsLen + 5 + 4*binary.MaxVarintLen64)

// PageBuilder encodes index pages and their summaries, reusing its memory. The zero value is ready
// to use. A PageBuilder is not safe for concurrent use.
type PageBuilder struct {
	numbers map[TermHashes]uint16 // index in terms
	terms   []TermHashes          // distinct, without actors
	of      []uint16              // for each entry the index of its terms
	actors  [1 << 16 / 64]uint64  // a bit for each actor hash
	min     int64                 // lowest time
	max     int64                 // highest time
}

// Append encodes entries as an index page and appends the page to dst. There may be at most
// MaxPageEntries entries, and their positions must ascend. first is the first position that the
// page covers, and must not exceed entries[0].Pos.
func (m *PageBuilder) Append(dst []byte, first uint64, entries []IndexEntry) []byte {
	m.count(entries)
	b := append(dst, pageShape)
	b = binary.AppendUvarint(b, uint64(len(entries)))
	b = binary.AppendUvarint(b, uint64(len(m.terms)))
	for i := range m.terms {
		b = appendTerms(b, &m.terms[i])
	}
	for _, n := range m.of {
		if len(m.terms) > 256 {
			b = append(b, byte(n>>8))
		}
		b = append(b, byte(n))
	}
	for i := range entries {
		b = binary.BigEndian.AppendUint16(b, entries[i].Terms.Actor)
	}
	pos, time := first, int64(0)
	for i := range entries {
		p := &entries[i]
		b = binary.AppendUvarint(b, p.Pos-pos)
		b = binary.AppendUvarint(b, p.Number)
		b = binary.AppendUvarint(b, p.Seq)
		b = binary.AppendVarint(b, p.Time-time)
		pos, time = p.Pos, p.Time
	}
	return AppendNoFields(b)
}

// Summary appends to dst the summary of the index page that the latest call of Append encoded.
func (m *PageBuilder) Summary(dst []byte) []byte {
	b := append(dst, pageShape)
	b = binary.AppendVarint(b, m.min)
	b = binary.AppendVarint(b, m.max)
	b = binary.AppendUvarint(b, uint64(len(m.terms)))
	for i := range m.terms {
		b = appendTerms(b, &m.terms[i])
	}
	n := 0
	for _, w := range m.actors {
		n += bits.OnesCount64(w)
	}
	b = binary.AppendUvarint(b, uint64(n))
	before := 0
	for i, w := range m.actors {
		for ; w != 0; w &= w - 1 {
			actor := i*64 + bits.TrailingZeros64(w)
			b = binary.AppendUvarint(b, uint64(actor-before))
			before = actor
		}
	}
	return AppendNoFields(b)
}

// ParsePage decodes the index page b and appends its entries to dst. first is the first position
// that the page covers. After an error, ParsePage returns dst with its old length.
func ParsePage(b []byte, first uint64, dst []IndexEntry) ([]IndexEntry, error) {
	r := wire.Reader{B: b}
	shape := r.Byte()
	if shape != pageShape && shape != pageShapeOld && !r.Bad {
		return dst, fmt.Errorf("%w: index page with unknown layout %d", ErrNewer, shape)
	}
	count, terms := r.Uvarint(), r.Uvarint()
	if r.Bad || count > MaxPageEntries || terms > count {
		return dst, fmt.Errorf("index page has a truncated or invalid header: it specifies %d entries and %d sets of query terms", count, terms)
	}
	hashes, width := r.Take(terms*termsLen), uint64(1)
	if terms > 256 {
		width = 2
	}
	of, actors := r.Take(count*width), r.Take(count*2)
	at := len(dst)
	dst = slices.Grow(dst, int(count))
	pos := first
	time := int64(0)
	for i := uint64(0); i < count && !r.Bad; i++ {
		n := uint64(of[i*width])
		if width == 2 {
			n = n<<8 | uint64(of[i*width+1])
		}
		if n >= terms {
			r.Fail()
			break
		}
		p := IndexEntry{Terms: parseTerms(hashes[n*termsLen:])}
		p.Terms.Actor = binary.BigEndian.Uint16(actors[i*2:])
		step := r.Uvarint()
		p.Pos = pos + step
		p.Number = r.Uvarint()
		p.Seq = r.Uvarint()
		p.Time = time + r.Varint()
		if (i > 0 && step == 0) || p.Pos < pos {
			r.Fail()
		}
		pos, time = p.Pos, p.Time
		dst = append(dst, p)
	}
	if err := endPage(&r, shape); err != nil {
		return dst[:at], fmt.Errorf("index page: %w", err)
	}
	if r.Bad || len(r.B) > 0 {
		return dst[:at], fmt.Errorf("index page of %d bytes is malformed: it does not contain the %s that its header specifies", len(b), plural.Count(count, "entry"))
	}
	return dst, nil
}

// A page summary holds the range of times and the distinct terms and actors of an
// index page, so that a query can skip the index pages in which nothing matches.
// uv is a uvarint, ± a zigzag varint:
//
//	shape 2, ± lowest time, ± highest time
//	uv number of terms, each as in an index page
//	uv number of actors, for each, ascending: uv actor - previous
//	fields

// PageSummary holds the time range and the distinct terms and actors of one index page, so that a
// query can skip a page in which nothing matches.
type PageSummary struct {
	MinTime, MaxTime int64
	Terms            []TermHashes // distinct, without actors
	Actors           []uint16     // distinct, ascending
}

// SummaryLimit is an upper bound on the size of a page summary, in bytes.
const SummaryLimit = MaxPageEntries*(termsLen+3) + 64

// Parse decodes a page summary. It reuses s's slices and does not retain b.
func (s *PageSummary) Parse(b []byte) error {
	r := wire.Reader{B: b}
	shape := r.Byte()
	if shape != pageShape && shape != pageShapeOld && !r.Bad {
		return fmt.Errorf("%w: page summary with unknown layout %d", ErrNewer, shape)
	}
	*s = PageSummary{MinTime: r.Varint(), MaxTime: r.Varint(), Terms: s.Terms[:0], Actors: s.Actors[:0]}
	terms := r.Uvarint()
	if terms > MaxPageEntries {
		r.Fail()
	}
	for all := r.Take(terms * termsLen); len(all) > 0; all = all[termsLen:] {
		s.Terms = append(s.Terms, parseTerms(all))
	}
	actors := r.Uvarint()
	if actors > MaxPageEntries {
		r.Fail()
	}
	actor := uint64(0)
	for i := uint64(0); i < actors && !r.Bad; i++ {
		step := r.Uvarint()
		actor += step
		if (i > 0 && step == 0) || actor > math.MaxUint16 {
			r.Fail()
		}
		s.Actors = append(s.Actors, uint16(actor))
	}
	if err := endPage(&r, shape); err != nil {
		return fmt.Errorf("page summary: %w", err)
	}
	if r.Bad || len(r.B) > 0 {
		return fmt.Errorf("page summary of %d bytes is malformed: it does not contain the %d sets of query terms and %d actors that it declares", len(b), terms, actors)
	}
	return nil
}

// The first byte of an index page or summary is its shape, or layout number. In shape 1, which
// format 1 files use, neither ends with extension fields.
const (
	pageShapeOld = 1
	pageShape    = 2
	termsLen     = 18
)

// count resets m and fills it with the distinct terms, the actors and the time range of entries.
func (m *PageBuilder) count(entries []IndexEntry) {
	if m.numbers == nil {
		m.numbers = map[TermHashes]uint16{}
	}
	clear(m.numbers)
	clear(m.actors[:])
	m.terms, m.of = m.terms[:0], m.of[:0]
	m.min, m.max = math.MaxInt64, math.MinInt64
	var recent [256]uint16 // guesses at indexes in m.terms, which save most lookups
	for i := range entries {
		p := &entries[i]
		s := p.Terms
		m.actors[s.Actor/64] |= 1 << (s.Actor % 64)
		m.min, m.max = min(m.min, p.Time), max(m.max, p.Time)
		s.Actor = 0
		guess := &recent[uint8(s.Name+3*s.From+5*s.To)]
		if int(*guess) >= len(m.terms) || m.terms[*guess] != s {
			n, ok := m.numbers[s]
			if !ok {
				n = uint16(len(m.terms))
				m.numbers[s] = n
				m.terms = append(m.terms, s)
			}
			*guess = n
		}
		m.of = append(m.of, *guess)
	}
}

// endPage reads the extension fields at the end of an index page or summary, if its shape has any.
func endPage(r *wire.Reader, shape byte) error {
	if shape == pageShapeOld {
		return nil
	}
	return r.SkipFields()
}

func appendTerms(b []byte, s *TermHashes) []byte {
	known := byte(0)
	if s.Known {
		known = 1
	}
	b = append(b, known)
	b = binary.BigEndian.AppendUint32(b, s.Kind)
	b = binary.BigEndian.AppendUint32(b, s.Name)
	b = binary.BigEndian.AppendUint32(b, s.From)
	b = binary.BigEndian.AppendUint32(b, s.To)
	return append(b, s.Origin)
}

func parseTerms(b []byte) TermHashes {
	return TermHashes{Known: b[0] == 1, Kind: binary.BigEndian.Uint32(b[1:]), Name: binary.BigEndian.Uint32(b[5:]),
		From: binary.BigEndian.Uint32(b[9:]), To: binary.BigEndian.Uint32(b[13:]), Origin: b[17]}
}

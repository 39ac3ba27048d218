package salvage

import (
	"bytes"
	"encoding/binary"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/dictionary"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// salvageScan receives the entries and bytes that are found while the corrupt file is read, and
// records the locations of values in the salvage's sorters.
type salvageScan struct {
	s   *salvage
	err error // the first error from the sorters or from salvage.aside

	page   []byte // copy of a page without a valid structure
	before []byte // the start of the previous page, which ends at the offset end
	end    int64

	neighbour struct{ page, number uint64 } // the last intact entry of the numbers bucket
	rec       []byte
	scratch   []byte
}

// bucket records that the given page of bbolt's root bucket lists the bucket name, whose own root
// page is root.
func (scan *salvageScan) bucket(page uint64, name []byte, root uint64) {
	scan.s.rootAt(page).buckets[string(name)] = root
}

// entry records an entry of a leaf page, and reports whether its value is intact. at is the value's
// offset in the file.
func (scan *salvageScan) entry(page uint64, at int64, key, value []byte) bool {
	hasHeader := len(value) >= format.HeaderLen
	hasValueKey := len(key) == buckets.ValueKeyLen || len(key) == buckets.PieceKeyLen
	shapedLikeValue := hasHeader && hasValueKey
	if !shapedLikeValue && !bytes.HasPrefix(value, format.Magic()) {
		return false
	}
	if !hasHeader || format.Checksum(value) != binary.BigEndian.Uint32(value[format.HeaderLen-4:]) {
		scan.neighbour.page = 0
		number, seq, piece, ok := buckets.SplitValueKey(key)
		if ok && hasHeader {
			h := format.PeekHeader(value)
			if h.Type == format.TypeBlock || h.Number != number {
				scan.add(&foundValue{number: number, part: foundBlock, seq: seq, piece: piece, page: page, at: at, flags: isCorrupt})
			}
		}
		return false
	}
	scan.addIntact(page, at, key, value)
	return true
}

// loose searches the file range [from, to), which is not a valid bbolt page, for values and journal
// records. It returns the offset at which the last one found ends, or from if it finds none.
func (scan *salvageScan) loose(from, to int64) int64 {
	size := scan.s.report.Bytes
	scan.page = append(scan.page[:0], scan.s.survey.Bytes(from, min(to-from+32, size-from))...)
	before := scan.before
	if scan.end != from {
		before = nil
	}
	values := !journal.IsBlock(scan.page, before) // the application may have stored bytes that look like a value
	used := from
	for at := from; at < to; {
		value := -1
		record := bytes.Index(scan.page[at-from:], journal.RecordMagic())
		if values {
			value = bytes.Index(scan.page[at-from:], format.Magic())
		}
		if value < 0 && record < 0 {
			break
		}
		recordIsFirst := record >= 0 && record <= value
		if value >= 0 && !recordIsFirst {
			at += int64(value)
			if at >= to {
				break
			}
			if n := scan.looseValue(at); n > 0 {
				at += n
				used = at
			} else {
				at += 4
			}
			continue
		}
		found := at + int64(record)
		at = found + 4
		for _, start := range []int64{found - 16, found} { // where the record starts in each of the two journal formats
			if start < from || start >= to {
				continue
			}
			bytes := func(n int64) []byte { return scan.s.survey.Bytes(start, n) }
			if rec, span, ok := journal.Lone(bytes, before); ok {
				scan.addGroup(&rec)
				at = start + span
				used = at
				break
			}
		}
	}
	scan.before = append(scan.before[:0], scan.page[:min(16, len(scan.page))]...)
	scan.end = to
	return used
}

// longestLoose limits the length of a value that is found outside of a valid page, because what
// looks like its header may be arbitrary bytes.
const longestLoose = 64 << 10

// looseValue records the value at an offset and returns its length, or 0 if there is none.
func (scan *salvageScan) looseValue(at int64) int64 {
	survey := scan.s.survey
	head := survey.Bytes(at, format.HeaderLen)
	if head == nil {
		return 0
	}
	n := int64(binary.BigEndian.Uint32(head[36:])) + format.HeaderLen
	if n > longestLoose {
		return 0
	}
	b := survey.Bytes(at, n)
	if b == nil || format.Checksum(b) != binary.BigEndian.Uint32(b[format.HeaderLen-4:]) {
		return 0
	}
	value := bytes.Clone(b)
	before := min(at, buckets.MaxKey+16)
	key := keyBefore(value, bytes.Clone(survey.Bytes(at-before, before)))
	scan.addIntact(uint64(at/survey.Page()), at, key, value)
	return n
}

// keyBefore recovers the bucket key of a head or a note that was found outside a valid page. before
// holds the bytes that precede the value in the file. In a leaf page the key directly precedes the
// value, so keyBefore looks for a suffix of those bytes that matches the key checksum stored in the
// value. It returns nil if there is none. It also returns nil for other types of values, whose
// headers determine their keys.
func keyBefore(value, before []byte) []byte {
	h := format.PeekHeader(value)
	storesKeySum := h.Type == format.TypeHead || h.Type == format.TypeNote
	if !storesKeySum || len(value) < format.HeaderLen+4 {
		return nil
	}
	sum := binary.BigEndian.Uint32(value[format.HeaderLen:])
	for n := 1; n <= min(len(before), buckets.MaxKey+len(buckets.NotePrefix)); n++ {
		key := before[len(before)-n:]
		if h.Type == format.TypeHead && buckets.KeySum(key) == sum {
			return key
		}
		if name, ok := bytes.CutPrefix(key, []byte(buckets.NotePrefix)); ok && h.Type == format.TypeNote && buckets.KeySum(name) == sum {
			return key
		}
	}
	return nil
}

// addIntact records an intact value.
func (scan *salvageScan) addIntact(page uint64, at int64, key, value []byte) {
	s := scan.s
	h, payload, err := format.ParseSealed(value, layout.MaxValue)
	f := foundValue{number: h.Number, seq: h.Seq, last: h.Seq, sum: binary.BigEndian.Uint32(value[format.HeaderLen-4:]), count: 1, page: page, at: at, size: uint32(len(value))}
	if id, ok := format.KeyID(value); err == nil && ok && id > 0 {
		_, err = s.keyring.Key(id)
	}
	if err != nil {
		f.flags |= isEncrypted
		payload = value[format.HeaderLen:]
	}
	if dictionary.NeededBy(value) {
		f.flags |= isShared
	}
	if piece, count, sum, ok := format.PieceOf(payload); ok && h.Flags&format.FlagPiece != 0 {
		f.piece = piece
		f.count = count
		f.sum = sum
	}
	switch h.Type {
	case format.TypeHead:
		scan.addHead(&f, key, payload, h.Flags&format.FlagEncrypted != 0)
	case format.TypeNumber:
		f.part = foundNumber
		scan.addKey(payload, &f)
		if scan.neighbour.page == page && scan.neighbour.number+1 < h.Number && key != nil {
			scan.add(&foundValue{number: scan.neighbour.number + 1, part: foundPurged, last: h.Number - 1})
		}
		scan.neighbour.page = page
		scan.neighbour.number = h.Number
		scan.add(&f)
	case format.TypeSnapshot:
		f.part = foundSnapshot
		scan.add(&f)
	case format.TypeBlock:
		f.part = foundBlock
		if f.count == 1 && err == nil {
			if payload, scan.scratch, err = s.keyring.Open(scan.scratch, &h, payload); err != nil {
				return
			}
			start, err := format.Start(h.Codec, payload, h.Raw, binary.MaxVarintLen64)
			if err != nil {
				return
			}
			f.last = format.BlockEnd(start, h.Seq)
		}
		scan.add(&f)
	case format.TypeIndexPage, format.TypePageSummary:
		f.part = partPage
		if h.Type == format.TypePageSummary {
			f.part = partSummary
		}
		f.seq = ^f.seq
		scan.saveError(s.pages.Add(f.append(nil)))
	default:
		scan.addOther(&f, &h, key, payload, value)
	}
}

// addHead records a found head. It does so even if the head's key is lost, because the numbers
// bucket may still supply the key.
func (scan *salvageScan) addHead(f *foundValue, key, payload []byte, encrypted bool) {
	f.part = foundHead
	if len(payload) < format.HeadPartLen {
		return
	}
	edits := payload[format.HeadPartLen-8:]
	if encrypted {
		edits = payload[format.OpenHeadLen-8:]
	}
	f.last = uint64(binary.BigEndian.Uint32(edits))<<32 | uint64(binary.BigEndian.Uint32(edits[4:]))
	key = buckets.KeyWithSum(key, binary.BigEndian.Uint32(payload))
	if len(key) > 0 && buckets.KeySum(key) == binary.BigEndian.Uint32(payload) {
		f.key = key
		scan.addKey(key, f)
	}
	scan.add(f)
}

// addOther records a value that belongs to no machine.
func (scan *salvageScan) addOther(f *foundValue, h *format.Header, key, payload, value []byte) {
	s := scan.s
	switch h.Type {
	case format.TypeNote:
		name, ok := bytes.CutPrefix(key, []byte(buckets.NotePrefix))
		if !ok {
			return
		}
		encrypted := h.Flags&format.FlagEncrypted != 0
		nameMatches := len(payload) >= 4 && buckets.KeySum(name) == binary.BigEndian.Uint32(payload)
		if encrypted || nameMatches {
			scan.addNamed(key, f)
		}
	case format.TypeFile:
		scan.addNamed(buckets.IdentityKey, f)
	case format.TypeMark:
		scan.addNamed(buckets.MarkKey, f)
	case format.TypeDictionary:
		scan.addNamed(append([]byte(nameDictionary), dictionary.Key(h)...), f)
	case format.TypeEra:
		scan.addNamed(binary.BigEndian.AppendUint64([]byte(nameEra), h.Number), f)
	case format.TypeCounters:
		if n, err := layout.ParseCounters(value); err == nil {
			s.rootAt(f.page).counters = n
			s.counters.Number = max(s.counters.Number, n.Number)
			s.counters.Pos = max(s.counters.Pos, n.Pos)
		}
	case format.TypeSums:
		s.rootAt(f.page).transaction = h.Number
	case format.TypeJournal:
		if len(payload) >= layout.JournalStateLen {
			s.rootAt(f.page).lsn = binary.BigEndian.Uint64(payload)
			s.checkpointed = max(s.checkpointed, binary.BigEndian.Uint64(payload))
			if a, err := layout.AheadIn(payload); err == nil {
				s.rootAt(f.page).ahead = a
			}
		}
	}
}

// addNamed adds a value that belongs to no machine to the sorter salvage.named, under the given
// name.
func (scan *salvageScan) addNamed(name []byte, f *foundValue) {
	scan.saveError(scan.s.named.Add(f.append(appendSorted(nil, name))))
}

// Prefixes in salvage.named for values whose buckets have numeric keys.
const (
	nameDictionary = "dictionary/"
	nameEra        = "era/"
)

// addGroup converts a journal record to the values that a checkpoint would store, and writes them
// to the temporary file salvage.aside. It converts checkpointed records too, because the pages that
// their data was stored in may be corrupt.
func (scan *salvageScan) addGroup(rec *journal.Record) {
	payload, err := scan.s.keyring.UnpackGroup(rec.Payload, journal.MaxSegment)
	if err != nil {
		return // the record has a newer format, or its encryption key is missing
	}
	var head format.GroupHeader
	rest, err := head.Cut(payload)
	var w format.StepWrite
	for err == nil && len(rest) > 0 {
		var n int
		if n, rest, err = format.CutStepLen(rest); err != nil {
			return
		}
		for range n {
			var b []byte
			if b, rest, err = format.CutWrite(rest); err == nil {
				err = w.Parse(b)
			}
			if err != nil {
				return
			}
			scan.addWrite(rec.LSN, &w)
		}
	}
}

// addWrite converts one write from the journal record lsn to values: the machine's number, its
// head, its snapshots and its blocks of events.
func (scan *salvageScan) addWrite(lsn uint64, w *format.StepWrite) {
	f := foundValue{number: w.Number, lsn: lsn, count: 1}
	scan.encodeAside(f, foundNumber, &format.Header{Type: format.TypeNumber}, w.Machine)
	scan.addKey(w.Machine, &f)
	h := layout.HeadOfWrite(w)
	value := h.Append(nil, w.Machine, new([format.HeadPartLen]byte), scan.s.keyring.Sealer())
	head := f
	head.part = foundHead
	head.seq = w.Seq
	head.key = w.Machine
	scan.writeAside(&head, value)
	for _, seq := range w.Drop {
		scan.add(&foundValue{number: w.Number, part: foundDrop, seq: seq, lsn: lsn, at: scan.s.asideEnd})
	}
	for _, s := range w.Snaps {
		scan.encodeAside(f, foundSnapshot, &format.Header{Type: format.TypeSnapshot, Seq: s.Seq, Kind: w.Kind, Schema: w.Schema}, s.Bytes)
	}
	var entries []format.Entry
	size := 0
	first := w.Seq - uint64(len(w.Events)) + 1
	for i := range w.Events {
		seq := first + uint64(i)
		e := format.Entry{Seq: seq, Pos: w.Pos - (w.Seq - seq), Time: w.Events[i].Time, Bytes: w.Events[i].Bytes}
		more := format.BlockSize(e.Bytes)
		if len(entries) > 0 && size+more > layout.BlockFill {
			scan.addBlock(f, w, entries)
			entries = entries[:0]
			size = 0
		}
		entries = append(entries, e)
		size += more
	}
	if len(entries) > 0 {
		scan.addBlock(f, w, entries)
	}
}

func (scan *salvageScan) addBlock(f foundValue, w *format.StepWrite, entries []format.Entry) {
	f.last = entries[len(entries)-1].Seq
	scan.encodeAside(f, foundBlock, &format.Header{Type: format.TypeBlock, Seq: entries[0].Seq, Kind: w.Kind, Schema: w.Schema}, format.AppendBlock(nil, entries))
}

// encodeAside encodes a payload from the journal as a stored value, in several pieces if it is
// long, and writes it to salvage.aside.
func (scan *salvageScan) encodeAside(f foundValue, part foundPart, h *format.Header, payload []byte) {
	f.part = part
	f.seq = h.Seq
	h.Number = f.number
	h.Raw = uint32(len(payload))
	if part != foundNumber {
		payload, h.Codec, _ = format.Encode(nil, payload)
		if sealer := scan.s.keyring.Sealer(); sealer != nil {
			payload = sealer.Seal(h, payload, nil)
		}
	}
	cutter := format.Cut(*h, payload)
	f.count = uint32(format.Pieces(len(payload)))
	for {
		value, piece, ok := cutter.Next(nil)
		if !ok {
			return
		}
		f.piece = piece
		scan.writeAside(&f, value)
	}
}

// writeAside appends a value to the temporary file salvage.aside, and records its location.
func (scan *salvageScan) writeAside(f *foundValue, value []byte) {
	f.sum = binary.BigEndian.Uint32(value[format.HeaderLen-4:])
	if _, _, sum, ok := format.PieceOf(value[format.HeaderLen:]); ok && f.count > 1 {
		f.sum = sum
	}
	f.at = scan.s.asideEnd
	f.size = uint32(len(value))
	n, err := scan.s.asideWriter.Write(value)
	scan.s.asideEnd += int64(n)
	scan.saveError(err)
	scan.add(f)
}

// addKey records that the machine key was found with the machine number of f, and where it was
// found. salvage.findObsoleteNumbers uses these records.
func (scan *salvageScan) addKey(key []byte, f *foundValue) {
	scan.rec = appendSorted(scan.rec[:0], key)
	scan.rec = binary.BigEndian.AppendUint64(scan.rec, f.number)
	scan.rec = binary.BigEndian.AppendUint64(scan.rec, f.lsn)
	scan.rec = binary.BigEndian.AppendUint64(scan.rec, f.page)
	scan.saveError(scan.s.keys.Add(scan.rec))
}

func (scan *salvageScan) add(f *foundValue) {
	scan.s.lastNumber = max(scan.s.lastNumber, f.number)
	scan.rec = f.append(scan.rec[:0])
	scan.saveError(scan.s.values.Add(scan.rec))
}

// saveError saves err in scan.err, unless an earlier error is already saved.
func (scan *salvageScan) saveError(err error) {
	if scan.err == nil {
		scan.err = err
	}
}

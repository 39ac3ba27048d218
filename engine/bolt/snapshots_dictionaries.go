package bolt

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// dictionaries holds the compression dictionaries for snapshots. Snapshots of one kind have most of
// their bytes in common, but each is too short to compress well by itself.
//
//  1. A dictionary contains only bytes that snapshots of at least two machines have in common, so
//     that no data unique to a purged machine stays in the file.
//  2. It is stored in the same transaction as the first snapshots that use it, and is never changed.
//     Only a vacuum removes it, once no snapshot uses it. Every transaction that reads such a
//     snapshot can therefore read its dictionary. The cache in the field known is keyed by a
//     checksum of the bytes, so it is never stale, although a vacuum lets a dictionary's number be
//     used again. The cache keeps removed dictionaries, for loads that began before the vacuum.
//  3. It is stored twice, in two buckets, because one wrong byte in it would corrupt many machines.
//     Open repairs one copy from the other.
//  4. A pinned snapshot is stored without a dictionary, so that machines with events can be rebuilt
//     from it even if a dictionary is lost.
//  5. A kind gets a new dictionary when that saves at least 10%. The older ones are kept.
//  6. It is built only from snapshots that are still stored, so erased text does not return in it.
type dictionaries struct {
	e       *Engine
	keys    *format.Keyring
	known   sync.Map            // ID -> *format.Dictionary
	samples map[uint32]*samples // by kind; used in write transactions only
}

// choose returns the dictionary for each kind among the snapshots to be stored. If there are enough
// samples and they yield a better dictionary than the kind's current one, it stores the new one
// first.
func (d *dictionaries) choose(w *bucketWriter, snapshots []pendingSnapshot) (map[uint32]*format.Dictionary, error) {
	if len(snapshots) == 0 || w.opt.noCompression {
		return nil, nil
	}
	d.replaceRemoved(snapshots)
	counts := map[uint32]int{}
	for i := range snapshots {
		if !snapshots[i].drop && !superseded(snapshots, i) {
			counts[snapshots[i].kind]++
		}
	}
	chosen := map[uint32]*format.Dictionary{}
	for kind, n := range counts {
		s := d.samplesOf(kind, w.opt.dictionaryDue)
		s.sample(snapshots, kind, max(1, n/(4*sampledMachines)))
		dict, generations := d.latest(w.tx, kind)
		if s.ready() && generations < maxDictionaries {
			d.readAll(w.tx) // a new dictionary must not reuse an ID
			if better := s.buildIfBetter(dict); better != nil {
				if unique := d.addToCache(better); unique {
					dict = better
					if err := d.put(w, kind, generations+1, dict); err != nil {
						return nil, err
					}
				}
			}
		}
		if dict != nil {
			chosen[kind] = dict
		}
	}
	return chosen, nil
}

// samplesOf returns the samples of a kind, and creates an empty set if the kind has none. due is
// the number of snapshots after which a new set is first used to build a dictionary.
func (d *dictionaries) samplesOf(kind uint32, due int) *samples {
	if d.samples == nil {
		d.samples = map[uint32]*samples{}
	}
	s := d.samples[kind]
	if s == nil {
		s = &samples{due: due}
		d.samples[kind] = s
	}
	return s
}

// latest returns the latest intact dictionary of a kind, or nil if there is none, and the number of
// dictionaries that have been created for the kind.
func (d *dictionaries) latest(tx *txn, kind uint32) (dict *format.Dictionary, generations uint32) {
	for _, t := range []*tree{&tx.dictionaries, &tx.copies} {
		cur := t.cursor()
		end := dictionaryKey(kind, ^uint32(0))
		for k, v := cur.before(end); isDictionaryKeyOf(k, kind); k, v = cur.prev() {
			n := binary.BigEndian.Uint32(k[4:])
			if len(v) >= format.HeaderLen && format.PeekHeader(v).Seq == uint64(n) { // otherwise the key is corrupt
				generations = max(generations, n)
				break
			}
		}
	}
	for n := generations; n > 0; n-- {
		if dict, err := d.get(tx, dictionaryKey(kind, n)); err == nil {
			return dict, generations
		}
	}
	return nil, generations
}

// get reads the dictionary stored under k. If that is corrupt or missing, it reads the spare copy.
func (d *dictionaries) get(tx *txn, k []byte) (*format.Dictionary, error) {
	dict, err := d.parse(k, tx.dictionaries.get(k))
	if err != nil && tx.copies.there() {
		if dict, copyErr := d.parse(k, tx.copies.get(k)); copyErr == nil {
			return dict, nil
		}
	}
	return dict, err
}

// parse parses v, the dictionary stored under k, and adds it to the cache d.known. v is nil if the
// dictionary is missing.
func (d *dictionaries) parse(k, v []byte) (*format.Dictionary, error) {
	if v == nil {
		return nil, fmt.Errorf("compression dictionary %x is missing", k)
	}
	h, payload, err := format.ParseSealed(v, format.LongestDictionary)
	if err == nil {
		payload, _, err = d.keys.Open(nil, &h, payload)
	}
	if err != nil {
		return nil, fmt.Errorf("dictionary %x: %w", k, err)
	}
	matchesKey := isDictionaryKeyOf(k, h.Kind) && h.Seq == uint64(binary.BigEndian.Uint32(k[4:]))
	if h.Type != format.TypeDictionary || h.Flags != 0 || !matchesKey {
		return nil, fmt.Errorf("dictionary %x: the stored value has an unexpected header: type %s, seq %d, kind %d", k, h.Type, h.Seq, h.Kind)
	}
	text, _, err := format.Decode(nil, h.Codec, payload, h.Raw)
	if err != nil {
		return nil, fmt.Errorf("dictionary %x: %w", k, err)
	}
	if cached, ok := d.known.Load(keySum(text)); ok && bytes.Equal(cached.(*format.Dictionary).Bytes(), text) {
		return cached.(*format.Dictionary), nil
	}
	dict, err := format.NewDictionary(bytes.Clone(text))
	if err != nil {
		return nil, fmt.Errorf("dictionary %x: %w", k, err)
	}
	if unique := d.addToCache(dict); !unique {
		return nil, fmt.Errorf("dictionary %x: duplicate compression dictionary ID %08x", k, dict.ID())
	}
	return dict, nil
}

// addToCache adds a dictionary to the cache d.known. It returns false if the cache has a different
// dictionary with the same ID.
func (d *dictionaries) addToCache(dict *format.Dictionary) (ok bool) {
	have, _ := d.known.LoadOrStore(dict.ID(), dict)
	return bytes.Equal(have.(*format.Dictionary).Bytes(), dict.Bytes())
}

// put stores a dictionary in the bucket dictionaries, and a spare copy in the bucket copies.
func (d *dictionaries) put(w *bucketWriter, kind, generation uint32, dict *format.Dictionary) error {
	key := dictionaryKey(kind, generation)
	h := format.Header{Type: format.TypeDictionary, Kind: kind, Number: uint64(dict.ID()), Seq: uint64(generation)}
	if w.tx.cipher() != nil {
		h.Number = 0 // the ID is a checksum of the plaintext
	}
	text := w.encode(&h, dict.Bytes(), nil)
	value := w.tx.cipher().AppendValue(nil, h, text, nil)
	return errors.Join(w.tx.dictionaries.put(key, value), w.tx.copies.put(key, value))
}

// dictionaryKeyLen is the length of a key in the dictionaries and copies buckets: the kind's number
// (4 bytes), and the dictionary's number within the kind, starting at 1 (4 bytes).
const dictionaryKeyLen = 8

func dictionaryKey(kind, generation uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, kind), generation)
}

// isDictionaryKeyOf reports whether k is the key of one of a kind's dictionaries.
func isDictionaryKeyOf(k []byte, kind uint32) bool {
	return len(k) == dictionaryKeyLen && binary.BigEndian.Uint32(k) == kind
}

// forget discards the sampled snapshot of a purged machine, so that its data cannot end up in a
// dictionary.
func (d *dictionaries) forget(number uint64) {
	for _, s := range d.samples {
		s.of = slices.DeleteFunc(s.of, func(have machineSample) bool { return have.number == number })
	}
}

// replaceRemoved discards each sample whose snapshot is about to be removed or rewritten. If the
// machine gets another snapshot, that one takes its place. all is sorted by machine number and seq.
func (d *dictionaries) replaceRemoved(all []pendingSnapshot) {
	for _, s := range d.samples {
		kept := s.of[:0]
		for _, have := range s.of {
			i, _ := slices.BinarySearchFunc(all, have.number, func(p pendingSnapshot, number uint64) int { return cmp.Compare(p.number, number) })
			removed := false
			latest := -1
			for ; i < len(all) && all[i].number == have.number; i++ {
				removed = removed || all[i].seq == have.seq
				if all[i].representative() && !superseded(all, i) {
					latest = i
				}
			}
			if removed && latest < 0 {
				continue
			}
			if removed {
				have.take(&all[latest])
			}
			kept = append(kept, have)
		}
		clear(s.of[len(kept):])
		s.of = kept
	}
}

// decode decodes a payload that was encoded with one of the file's
// dictionaries. The scratch buffer is used as in [format.Decode].
func (d *dictionaries) decode(scratch, payload []byte, raw uint32) (decoded, newScratch []byte, err error) {
	id, err := format.DictionaryID(payload)
	if err != nil {
		return nil, scratch, err
	}
	cached, ok := d.known.Load(id)
	if !ok {
		err := d.e.view(func(tx *txn) error {
			d.readAll(tx)
			return nil
		})
		if err != nil {
			return nil, scratch, err
		}
		if cached, ok = d.known.Load(id); !ok {
			return nil, scratch, fmt.Errorf("the snapshot needs compression dictionary %08x, which is missing or corrupt", id)
		}
	}
	return cached.(*format.Dictionary).Decode(scratch, payload, raw)
}

// readAll adds all intact dictionaries of the file to the cache d.known.
func (d *dictionaries) readAll(tx *txn) {
	for _, t := range []*tree{&tx.dictionaries, &tx.copies} {
		if !t.there() {
			continue
		}
		cur := t.cursor()
		for k, v := cur.first(); k != nil; k, v = cur.next() {
			d.parse(k, v) // a corrupt one may have an intact copy; if not, decode reports it
		}
	}
}

// repairCopies rewrites each missing or corrupt copy of a dictionary from the other copy, and
// returns the number of copies written.
func (d *dictionaries) repairCopies(tx *txn) (repaired int, err error) {
	for _, pair := range [][2]*tree{{&tx.dictionaries, &tx.copies}, {&tx.copies, &tx.dictionaries}} {
		from, to := pair[0], pair[1]
		var keys [][]byte
		cur := from.cursor()
		for k, v := cur.first(); k != nil; k, v = cur.next() {
			if _, err := d.parse(k, v); err != nil {
				continue
			}
			if _, err := d.parse(k, to.get(k)); err != nil {
				keys = append(keys, bytes.Clone(k))
			}
		}
		for _, k := range keys {
			if err := to.put(k, bytes.Clone(from.get(k))); err != nil {
				return repaired, err
			}
			repaired++
		}
	}
	return repaired, nil
}

// samples holds the snapshots of one kind from which a dictionary is built.
type samples struct {
	seen int // number of snapshots since the file was opened
	due  int // value of seen at which the next dictionary is built
	next int // index of the sample that is replaced next
	of   []machineSample
}

type machineSample struct {
	number uint64 // of the machine
	seq    uint64 // of its latest sampled snapshot
	bytes  []byte // the start of that snapshot
}

func (m *machineSample) take(s *pendingSnapshot) {
	m.number, m.seq = s.number, s.seq
	m.bytes = append(m.bytes[:0], s.bytes[:min(len(s.bytes), sampleBytes)]...)
}

// representative reports whether s can be a sample. The state of a new machine cannot.
func (s *pendingSnapshot) representative() bool {
	return !s.drop && s.seq > 0 && len(s.bytes) <= format.LongestShared
}

const (
	sampledMachines = 16      // maximum number of samples
	sampleBytes     = 4 << 10 // maximum length of a sample
	laterDue        = 2       // factor for the number of snapshots before the next one
)

var (
	fewestMachines  = threshold.New("bolt.fewestMachines", 4, 1)           // minimum number of samples for a dictionary
	firstDue        = threshold.New("bolt.firstDue", 16, 1)                // default number of snapshots before the first dictionary
	maxDictionaries = threshold.New[uint32]("bolt.maxDictionaries", 32, 1) // of a kind
)

// sample adds some snapshots of the given kind to the samples. It takes one out of every n from the
// slice all, where n is the argument each. It retains only the latest sample per machine.
func (s *samples) sample(all []pendingSnapshot, kind uint32, each int) {
	n := 0
	for i := range all {
		snap := &all[i]
		if snap.kind != kind || !snap.representative() {
			continue
		}
		s.seen++
		if superseded(all, i) {
			continue
		}
		n++
		if n%each != 0 {
			continue
		}
		at := slices.IndexFunc(s.of, func(have machineSample) bool { return have.number == snap.number })
		switch {
		case at >= 0:
		case len(s.of) < sampledMachines:
			at = len(s.of)
			s.of = append(s.of, machineSample{})
		default:
			at = s.next % len(s.of)
			s.next = at + 1
		}
		s.of[at].take(snap)
	}
}

func (s *samples) ready() bool { return s.seen >= s.due && len(s.of) >= fewestMachines }

// buildIfBetter builds a dictionary from the samples. It returns the dictionary only if the samples
// compress at least 10% smaller with it than with the current dictionary, and otherwise nil. The
// argument than is the current dictionary, or nil if there is none.
func (s *samples) buildIfBetter(than *format.Dictionary) *format.Dictionary {
	s.due = s.seen * laterDue
	var payloads [][]byte
	for i := range s.of {
		payloads = append(payloads, s.of[i].bytes)
	}
	d, err := format.NewDictionary(format.Common(payloads, format.LongestDictionary))
	if err != nil { // the samples have too few bytes in common
		return nil
	}
	encode := format.Encode
	if than != nil {
		encode = than.Encode
	}
	before, after := 0, 0
	var scratch, encoded []byte
	for _, p := range payloads {
		encoded, _, scratch = encode(scratch, p)
		before += len(encoded)
		encoded, _, scratch = d.Encode(scratch, p)
		after += len(encoded)
	}
	if after*10 > before*9 {
		return nil
	}
	return d
}

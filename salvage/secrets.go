package salvage

import (
	"cmp"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/idcipher"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// errLocked means that a machine's data cannot be read, because its secret is missing or a newer
// version wrote it.
var errLocked = errors.New("the machine cannot be read: its encryption key is missing, or a newer version wrote its data")

// loadIDCipher looks for the note with the secret that encrypts machine IDs, and
// sets s.ids if it finds one.
func (s *salvage) loadIDCipher() error {
	return s.named.Each(func(rec []byte) error {
		name, rest := cutSorted(rec)
		if s.ids != nil || string(name) != string(layout.NoteKey(record.NoteIDs)) {
			return nil
		}
		var f foundValue
		f.parse(rest)
		b, err := s.read(&f)
		if err != nil {
			return err
		}
		if secret, err := layout.ParseNote(s.keyring, b, record.NoteIDs); err == nil {
			s.ids, _ = idcipher.New(secret) // nil if the secret is invalid
		}
		return nil
	})
}

// setKey sets the key under which the machine is stored, and sets m.owner to the same key with its
// ID decrypted.
func (m *salvagedMachine) setKey(key []byte) {
	m.key = key
	m.owner = string(key)
	if m.s.ids != nil {
		m.owner = m.s.ids.Show(m.owner)
	}
}

// decrypt looks up the machine's own encryption key with the given ID in the key store, and calls
// open to decrypt data with it. The error matches errLocked if the key is missing or decryption
// fails.
func (m *salvagedMachine) decrypt(id record.SecretID, open func(*record.Secret) ([]byte, error)) ([]byte, error) {
	if m.secret == nil || m.secret.ID() != id {
		if m.s.secret == nil {
			return nil, errLocked
		}
		found, err := m.s.secret(m.owner, id)
		if err != nil {
			return nil, err
		}
		if found == nil {
			return nil, errLocked
		}
		m.secret = found
	}
	b, err := open(m.secret)
	if err != nil {
		return nil, errors.Join(errLocked, err)
	}
	return b, nil
}

func (m *salvagedMachine) openHead(b []byte) ([]byte, error) {
	id, encrypted := record.SecretOfHead(b)
	if !encrypted {
		return b, nil
	}
	return m.decrypt(id, func(s *record.Secret) ([]byte, error) { return s.OpenHead(m.owner, b) })
}

func (m *salvagedMachine) openSnapshot(b []byte) ([]byte, error) {
	id, encrypted := record.SecretOfSnapshot(b)
	if !encrypted {
		return b, nil
	}
	return m.decrypt(id, func(s *record.Secret) ([]byte, error) { return s.OpenSnapshot(m.owner, b) })
}

func (m *salvagedMachine) openEvent(seq uint64, b []byte) ([]byte, error) {
	id, encrypted := record.SecretOfEvent(b)
	if !encrypted {
		return b, nil
	}
	return m.decrypt(id, func(s *record.Secret) ([]byte, error) { return s.OpenEvent(m.owner, seq, b) })
}

// lostRecordsOfLocked returns the lost records of a machine whose data cannot be decrypted or
// parsed. Its head would normally tell where the log begins and what earlier recoveries discarded.
// Without that, lostRecordsOfLocked relies on bbolt's tree, which shows the key ranges of the lost
// pages. kept lists the blocks that go into the new file, sorted by seq, and last is the machine's
// latest seq.
func (m *salvagedMachine) lostRecordsOfLocked(kept []*foundVersion, last uint64) (lost []LostRecords) {
	begin := m.lockedBase(kept, last) + 1
	missing := slices.Clone(m.s.lostEvents)
	for i := range m.damaged {
		if d := &m.damaged[i]; m.s.isLive(d) {
			end := last
			for _, v := range kept {
				if v.seq > d.seq {
					end = v.seq - 1
					break
				}
			}
			missing = append(missing, eventRange{first: eventPlace{m.number, d.seq}, last: eventPlace{m.number, end}, at: d.at})
		}
	}
	for _, r := range missing {
		if r.first.number > m.number || r.last.number < m.number {
			continue
		}
		from, to := begin, last
		if r.first.number == m.number {
			from = max(from, r.first.seq)
		}
		if r.last.number == m.number {
			to = min(to, r.last.seq)
		}
		for _, v := range kept {
			if v.last < from || v.seq > to {
				continue
			}
			if v.seq > from {
				lost = append(lost, LostRecords{From: from, To: v.seq - 1, At: r.at})
			}
			from = v.last + 1
		}
		if from <= to {
			lost = append(lost, LostRecords{From: from, To: to, At: r.at})
		}
	}
	return joinLost(lost)
}

// joinLost sorts ranges of lost records, and merges those that overlap or are adjacent.
func joinLost(lost []LostRecords) (joined []LostRecords) {
	slices.SortFunc(lost, func(a, b LostRecords) int { return cmp.Compare(a.From, b.From) })
	for _, l := range lost {
		if n := len(joined); n > 0 && l.From <= joined[n-1].To+1 {
			joined[n-1].To = max(joined[n-1].To, l.To)
			continue
		}
		joined = append(joined, l)
	}
	return joined
}

// lockedBase estimates the seq of the base snapshot, after which the log begins, for a machine
// whose head cannot be decrypted or parsed. It infers the seq from the machine's snapshots, and
// returns 0 if it finds no base.
func (m *salvagedMachine) lockedBase(kept []*foundVersion, last uint64) (base uint64) {
	for i := range m.snapshots {
		v := &m.snapshots[i]
		if text, err := m.payload(v); err == nil && record.Pinned(text) {
			base = max(base, v.seq)
		}
		if v.seq == last && len(kept) == 0 { // the strategy keeps no events, or the log was compacted
			return last
		}
	}
	return base
}

// eventPlace is the location of an event in the events bucket.
type eventPlace struct{ number, seq uint64 }

// eventRange is a range of events that were in a lost page or in a corrupt block.
type eventRange struct {
	first, last eventPlace
	at          int64 // offset of a corrupt value; otherwise 0
}

// eventsOf returns the range of events whose bucket keys are in [lo, hi). A nil bound means no
// limit.
func eventsOf(lo, hi []byte) eventRange {
	r := eventRange{last: eventPlace{engine.MaxSeq, engine.MaxSeq}}
	if number, seq, _, ok := buckets.SplitValueKey(lo); ok {
		r.first = eventPlace{number, seq}
	}
	if number, seq, piece, ok := buckets.SplitValueKey(hi); ok {
		r.last = eventPlace{number, seq}
		if piece == 0 {
			r.last.seq = max(seq, 1) - 1
		}
	}
	return r
}

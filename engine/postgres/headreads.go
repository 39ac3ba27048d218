package postgres

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
)

// headReads lists the reads of single heads that are waiting for a connection. With Options.Shared
// every access to a machine makes one, so whichever gets a connection reads for the others too.
// None relies on that: a read that has no answer when its turn comes asks the server itself.
type headReads struct {
	mu      sync.Mutex
	waiting map[*headRead]struct{}
}

type headRead struct {
	machine string
	answer  atomic.Pointer[headRow]
}

func (h *headReads) add(read *headRead) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.waiting == nil {
		h.waiting = map[*headRead]struct{}{}
	}
	h.waiting[read] = struct{}{}
}

func (h *headReads) remove(read *headRead) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.waiting, read)
}

// take removes and returns first and other waiting reads, at most a page in all.
func (h *headReads) take(first *headRead) []*headRead {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.waiting, first)
	reads := []*headRead{first}
	for read := range h.waiting {
		if len(reads) >= scanPage {
			break
		}
		delete(h.waiting, read)
		reads = append(reads, read)
	}
	return reads
}

// sharedHead returns a machine's row, which is zero if the machine does not exist. The statement
// that reads it is sent after the call has begun.
func (r *reader) sharedHead(ctx context.Context, machine string) (headRow, error) {
	mine := &headRead{machine: machine}
	r.headReads.add(mine)
	defer r.headReads.remove(mine)
	err := r.read(ctx, func(ctx context.Context, c *pgx.Conn) error {
		if mine.answer.Load() != nil {
			return nil
		}
		reads := r.headReads.take(mine)
		if r.writer.inDoubt.Load() { // The others must first wait for a write that is in doubt.
			reads = reads[:1]
		}
		return r.answerHeads(ctx, c, reads)
	})
	if err != nil {
		return headRow{}, err
	}
	return *mine.answer.Load(), nil
}

// answerHeads reads the heads and the shard's progress with a single statement.
func (r *reader) answerHeads(ctx context.Context, c *pgx.Conn, reads []*headRead) error {
	const sql = "SELECT " + progressColumns + `, key, coalesce(m.number, 0), coalesce(seq, 0), coalesce(m.pos, 0), token, head, coalesce(crc, 0)
		FROM @.state LEFT JOIN @.machines AS m ON key = ANY($1)`
	keys := make(column, len(reads))
	for i, read := range reads {
		keys[i] = []byte(read.machine)
	}
	return r.checked(ctx, c, func(check func(progress) error) error {
		var p progress
		var key []byte
		var h headRow
		found := make(map[string]headRow, len(reads))
		rows, _ := c.Query(ctx, r.shard.sql(sql), keys) // ForEachRow returns the error.
		_, err := pgx.ForEachRow(rows, []any{&p.era, &p.pos, &p.writes, &key, &h.number, &h.seq, &h.pos, &h.token, &h.bytes, &h.crc}, func() error {
			found[string(key)] = h
			return nil
		})
		if err == nil {
			err = check(p)
		}
		if err != nil {
			return err
		}
		for _, read := range reads {
			row := found[read.machine]
			row.bytes = slices.Clone(row.bytes) // Several callers may have asked for it.
			read.answer.Store(&row)
		}
		return nil
	})
}

package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
)

func nothingStored(why error) error { return fmt.Errorf("%w: %w", engine.ErrNothingStored, why) }

// commit stores a group of steps. It takes one round trip if every head matches what the writes
// expect and the writes only append. Otherwise it reads the heads first.
func (w *writer) commit(ctx context.Context, steps []engine.Step, out []engine.Result, limits engine.Limits) (notify bool, err error) {
	p := newPlan(steps, out, limits, nil, 0)
	if p.live == 0 && !p.uncertain {
		return false, nil
	}
	r, err := w.transact(ctx, p.bytes, func(ctx context.Context, c *pgx.Conn) (receipt, error) {
		if !p.uncertain && !p.examined {
			r, err := w.send(ctx, c, p)
			if code := codeOf(err); code != codeHeads && code != codeNull && code != codeUnique && code != codeCheck {
				return r, err
			}
		}
		r, examined, err := w.examineAndSend(ctx, c, steps, out, limits)
		p = examined
		return r, err
	})
	switch {
	case err == nil:
		p.results(out, r.pos)
		p.remember()
		return r.heard && p.live > 0, nil
	case errors.Is(err, engine.ErrInDoubt):
		for i := range steps {
			switch out[i] = (engine.Result{Err: breaksRule(&steps[i], limits)}); {
			case out[i].Err != nil:
			case p.places[i] == nil: // The step was rejected.
				out[i].Err = nothingStored(engine.ErrUnavailable)
			default:
				out[i].Err = err
			}
		}
		return false, nil
	}
	// Reset the results, because a rejection may have depended on an earlier step that was not
	// stored after all.
	for i := range steps {
		out[i] = engine.Result{Err: breaksRule(&steps[i], limits)}
	}
	return false, nothingStored(err)
}

// send executes the statements of p in one batch, which PostgreSQL runs as one implicit
// transaction.
func (w *writer) send(ctx context.Context, c *pgx.Conn, p *plan) (r receipt, err error) {
	if one := p.single(); one != nil {
		if r, err = w.sendSingle(ctx, c, p.positions, one); err != nil || r.wrote {
			return r, err
		}
	}
	var b pgx.Batch
	w.fence(&b, p.positions, p.numbers, &r)
	w.shard.queue(&b, p, w.tracking)
	return r, c.SendBatch(ctx, &b).Close()
}

// examineAndSend is the slow path of commit. In one transaction, it locks out other writers, reads
// the heads of the group's machines, and stores the steps that do not conflict with those heads.
func (w *writer) examineAndSend(ctx context.Context, c *pgx.Conn, steps []engine.Step, out []engine.Result, limits engine.Limits) (r receipt, p *plan, err error) {
	p = &plan{places: make([][]place, len(steps)), examined: true}
	for i := range steps {
		p.places[i] = []place{} // Every step is in doubt until the heads are known.
	}
	given, heads, err := w.examine(ctx, c, steps)
	if err != nil {
		return r, p, err
	}
	p = newPlan(steps, out, limits, heads, given)
	if p.live == 0 {
		_, err := c.Exec(ctx, "ROLLBACK")
		return r, p, err
	}
	var b pgx.Batch
	w.fence(&b, p.positions, p.numbers, &r)
	w.shard.queue(&b, p, w.tracking)
	b.Queue("COMMIT")
	return r, p, c.SendBatch(ctx, &b).Close()
}

// examine begins a transaction that locks out other writers. It returns the last assigned position
// and the heads of the steps' machines.
func (w *writer) examine(ctx context.Context, c *pgx.Conn, steps []engine.Step) (given uint64, heads map[string]head, err error) {
	var keys [][]byte
	for i := range steps {
		for j := range steps[i].Writes {
			keys = append(keys, []byte(steps[i].Writes[j].Machine))
		}
	}
	heads = make(map[string]head, len(keys))
	var b pgx.Batch
	b.Queue("BEGIN")
	b.Queue(w.shard.sql(lockState)).QueryRow(func(row pgx.Row) error {
		var pos int64
		err := row.Scan(&pos)
		given = uint64(pos)
		return err
	})
	b.Queue(w.shard.sql("SELECT key, number, seq, pos, token, head, crc FROM @.machines WHERE key = ANY ($1)"), keys).Query(func(rows pgx.Rows) error {
		var key []byte
		var h headRow
		_, err := pgx.ForEachRow(rows, []any{&key, &h.number, &h.seq, &h.pos, &h.token, &h.bytes, &h.crc}, func() error {
			at := head{seq: uint64(h.seq), pos: uint64(h.pos), damaged: h.check(string(key)) != nil}
			copy(at.token[:], h.token)
			heads[string(key)] = at
			return nil
		})
		return err
	})
	if err = c.SendBatch(ctx, &b).Close(); err != nil {
		return 0, nil, err
	}
	for key, h := range heads {
		if h.damaged {
			if h, err = w.repair(ctx, c, key); err != nil {
				return 0, nil, err
			}
			heads[key] = h
		}
	}
	return given, heads, nil
}

// repair resets the seq and position of a corrupt head from the machine's stored events and
// snapshots, so that a recovery or a purge can replace the head.
func (w *writer) repair(ctx context.Context, c *pgx.Conn, machine string) (h head, err error) {
	var seq, pos int64
	err = c.QueryRow(ctx, w.shard.sql(`UPDATE @.machines m SET
			seq = GREATEST(1, (SELECT max(seq) FROM @.events WHERE number = m.number), (SELECT max(seq) FROM @.snapshots WHERE number = m.number)),
			pos = GREATEST(pos, (SELECT max(pos) FROM @.events WHERE number = m.number))
		WHERE key = $1 RETURNING seq, pos`), []byte(machine)).Scan(&seq, &pos)
	return head{seq: uint64(seq), pos: uint64(pos), damaged: true}, err
}

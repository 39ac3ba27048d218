package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
)

func nothingStored(why error) error { return fmt.Errorf("%w: %w", engine.ErrNothingStored, why) }

// commit stores a group of steps. Where all heads are what the writes expect, and the writes only add to machines, that is one
// round trip. Otherwise the heads are read first.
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
			case p.places[i] == nil: // it was refused
				out[i].Err = nothingStored(engine.ErrUnavailable)
			default:
				out[i].Err = err
			}
		}
		return false, nil
	}
	for i := range steps { // a refusal may be for what an earlier step would have stored
		out[i] = engine.Result{Err: breaksRule(&steps[i], limits)}
	}
	return false, nothingStored(err)
}

// send stores a plan in one implicit transaction.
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

// examineAndSend reads the heads of all machines of a group while no other writer can change them, and stores the steps that
// fit to them.
func (w *writer) examineAndSend(ctx context.Context, c *pgx.Conn, steps []engine.Step, out []engine.Result, limits engine.Limits) (r receipt, p *plan, err error) {
	p = &plan{places: make([][]place, len(steps)), examined: true}
	for i := range steps {
		p.places[i] = []place{} // in doubt, as long as nothing is known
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

// examine starts a transaction that no other writer can overtake.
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
	b.Queue(w.shard.sql("SELECT pos FROM @.state FOR UPDATE")).QueryRow(func(row pgx.Row) error {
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
			if h, err = w.mend(ctx, c, key); err != nil {
				return 0, nil, err
			}
			heads[key] = h
		}
	}
	return given, heads, nil
}

// mend replaces what the head of a machine says of its end by the end of what is stored of it, so that a recovery or a purge can replace the head.
func (w *writer) mend(ctx context.Context, c *pgx.Conn, machine string) (h head, err error) {
	var seq, pos int64
	err = c.QueryRow(ctx, w.shard.sql(`UPDATE @.machines m SET
			seq = GREATEST(1, (SELECT max(seq) FROM @.events WHERE number = m.number), (SELECT max(seq) FROM @.snapshots WHERE number = m.number)),
			pos = GREATEST(pos, (SELECT max(pos) FROM @.events WHERE number = m.number))
		WHERE key = $1 RETURNING seq, pos`), []byte(machine)).Scan(&seq, &pos)
	return head{seq: uint64(seq), pos: uint64(pos), damaged: true}, err
}

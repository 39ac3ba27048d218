// Package diskrate measures how many durable writes per second a disk can perform, with plain files
// and with bbolt.
package diskrate

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
)

// page is how much is written before each sync.
const page = 4096

// Syncs returns the number of sequential, synced 4 KiB writes per second, into space that is
// already allocated.
func Syncs(ctx context.Context, dir string, took time.Duration) (rate float64, err error) {
	const pages = 256
	f, err := os.Create(filepath.Join(dir, "syncs"))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	if _, err := f.Write(make([]byte, pages*page)); err != nil {
		return 0, err
	}
	if err := f.Sync(); err != nil {
		return 0, err
	}
	buf := make([]byte, page)
	n := 0
	began := time.Now()
	for ; n == 0 || time.Since(began) < took; n++ {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		binary.BigEndian.PutUint64(buf, uint64(n))
		if _, err := f.WriteAt(buf, int64(n%pages)*page); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
	}
	return float64(n) / time.Since(began).Seconds(), nil
}

// Bbolt returns the number of 200-byte values per second that concurrent writers store in a bbolt
// file at path, with one transaction per value.
func Bbolt(ctx context.Context, path string, writers int, took time.Duration) (rate float64, err error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	value, errs := []byte(strings.Repeat("savepoint ", 20)), make([]error, writers)
	var n atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for w := range writers {
		all.Go(func() {
			for seq := uint64(1); errs[w] == nil && (seq == 1 || time.Since(began) < took) && ctx.Err() == nil; seq++ {
				errs[w] = db.Update(func(tx *bbolt.Tx) error {
					b, err := tx.CreateBucketIfNotExists([]byte("events"))
					if err != nil {
						return err
					}
					return b.Put(binary.BigEndian.AppendUint64([]byte{byte(w)}, seq), value)
				})
				n.Add(1)
			}
		})
	}
	all.Wait()
	rate = float64(n.Load()) / time.Since(began).Seconds()
	return rate, errors.Join(append(errs, context.Cause(ctx))...)
}

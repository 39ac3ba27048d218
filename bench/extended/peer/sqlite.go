package peer

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"

	_ "github.com/mattn/go-sqlite3" // the driver "sqlite3": SQLite's own C code
)

// sqliteDB is a SQLite database with a table named events, used through database/sql on one
// connection with prepared statements. Settings: WAL with synchronous=FULL, so that a commit syncs;
// locking_mode=EXCLUSIVE, which avoids the shared memory; a page cache and a map of 256 MiB.
type sqliteDB struct {
	db       *sql.DB
	conn     *sql.Conn
	prepared []*sql.Stmt

	begin, commit, rollback, count *sql.Stmt
}

// open opens the database in dir, creates the schema and prepares each query into its statement.
func (s *sqliteDB) open(dir, schema string, queries map[string]**sql.Stmt) (err error) {
	if s.db, err = sql.Open("sqlite3", sqliteURI(dir)); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.db.Close())
		}
	}()
	ctx := context.Background()
	if s.conn, err = s.db.Conn(ctx); err != nil {
		return err
	}
	for _, q := range []string{
		"PRAGMA locking_mode=EXCLUSIVE", "PRAGMA journal_mode=WAL", "PRAGMA synchronous=FULL",
		"PRAGMA cache_size=-262144", "PRAGMA mmap_size=268435456", schema,
	} {
		if _, err := s.conn.ExecContext(ctx, q); err != nil {
			return fmt.Errorf("%s: %w", q, err)
		}
	}
	maps.Copy(queries, map[string]**sql.Stmt{
		"BEGIN IMMEDIATE": &s.begin, "COMMIT": &s.commit, "ROLLBACK": &s.rollback,
		"SELECT count(*) FROM events": &s.count,
	})
	for q, stmt := range queries {
		if *stmt, err = s.conn.PrepareContext(ctx, q); err != nil {
			return fmt.Errorf("%s: %w", q, err)
		}
		s.prepared = append(s.prepared, *stmt)
	}
	return nil
}

// inTransaction calls store for each item in one transaction, which it rolls back after an error.
func inTransaction[T any](s *sqliteDB, items []T, store func(T) error) error {
	if _, err := s.begin.Exec(); err != nil {
		return err
	}
	for _, item := range items {
		if err := store(item); err != nil {
			_, back := s.rollback.Exec()
			return errors.Join(err, back)
		}
	}
	_, err := s.commit.Exec()
	return err
}

// eachBlob calls fn with the only column of each row. The bytes are valid until fn returns.
func eachBlob(query *sql.Stmt, fn func([]byte) error, args ...any) error {
	rows, err := query.Query(args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	var b sql.RawBytes
	for rows.Next() {
		if err := rows.Scan(&b); err != nil {
			return err
		}
		if err := fn(b); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (s *sqliteDB) Count() (n int64, err error) {
	err = s.count.QueryRow().Scan(&n)
	return n, err
}

func (s *sqliteDB) Close() error {
	for _, stmt := range s.prepared {
		_ = stmt.Close()
	}
	return errors.Join(s.conn.Close(), s.db.Close())
}

// sqliteURI returns the URI of the database in dir, whose name may contain # or ?.
func sqliteURI(dir string) string {
	return "file:" + (&url.URL{Path: filepath.ToSlash(filepath.Join(dir, "sqlite.db"))}).EscapedPath()
}

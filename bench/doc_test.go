// Package bench_test measures what savepoint's main operations cost on your computer:
//
//	go test -bench . ./bench/...
//
// docs/BENCHMARKS.md explains the rows. A benchmark fails if the library returns an error, or did
// not do the work that the row's name says, but never because it is slow. With -short the files and
// the reference load are small.
package bench_test

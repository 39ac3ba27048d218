// Package growth contains benchmarks that show how cost depends on the size of a state and on the
// age of a file. They report CPU time, so a slow disk or a busy host has little effect. They run
// only on Linux.
//
//	go test -C bench/extended -run '^$' -bench . -benchtime 1x ./growth
//
// With -short they use small sizes.
package growth

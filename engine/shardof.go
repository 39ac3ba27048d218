package engine

import "hash/fnv"

// ShardOf assigns a machine to one of n shards (each with its own engine), and returns the shard's
// number, from 0 to n-1. For a given kind, id and n, the result is the same in every process and
// every version of the library.
//
// If you increase n, some machines move to the added shards, and no machine moves between existing
// shards. You must then copy the data of the machines that move. To avoid that, start with more
// shards than you expect to have server processes.
func ShardOf(kind, id string, n int) int {
	h := fnv.New64a()
	h.Write([]byte(kind))
	h.Write([]byte{0})
	h.Write([]byte(id))
	key := h.Sum64()
	// Jump consistent hashing, by Lamping and Veach.
	at, next := int64(-1), int64(0)
	for next < int64(n) {
		at = next
		key = key*2862933555777941757 + 1
		next = int64(float64(at+1) * (float64(int64(1)<<31) / float64(key>>33+1)))
	}
	return int(max(at, 0))
}

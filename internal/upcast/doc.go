// Package upcast finds the paths through a kind's migrations.
//
// [NewGraph] groups the migrations into hops between versions, [Graph.Check] validates them, and
// [Graph.Path] returns the hops from a stored version to a later one. The caller decodes the data,
// and converts it with [Migration.CallUp] or [Migration.CallDown].
package upcast

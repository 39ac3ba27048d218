// Package api_test holds the product against the lists in this folder. A program that was written
// for a release goes on compiling and working with every later one; the lists say what it may use,
// a line for each thing:
//
//	0.2.0.txt    what that release added, one file for each release; these files never change
//	next.txt     what came since and is not released: it may still change
//	except.txt   lines of a release that do not hold any more, each below a comment with the reason
//
// go test ./api makes the same lists from the compiler's export data and from the product itself,
// and compares them. The modules besides the root are compared too with SAVEPOINT_LONG set, as in
// make check.
//
//   - If something is gone or changed, put it back as it was, beside what is new, and mark it as
//     deprecated. An exception is for a result that was wrong, or a default that keeps its effect
//     only with another value.
//   - If something is new, SAVEPOINT_UPDATE=1 go test ./api writes it into next.txt. Look at the
//     lines: after a release they stay.
//   - At a release, rename next.txt to the version, start an empty one, and set libraryVersion in
//     the root package to the version. After the release, set it to the next version followed by
//     "-dev".
//
// # Promised
//
//   - Each exported name of the public packages, with its type. Names of parameters do not count;
//     type parameters do.
//   - An exported interface stays as it is, because programs implement it: what an implementation
//     may have besides is an interface of its own, such as engine.Feeder. Only interfaces with
//     methods that are not exported may grow.
//   - A type whose values can be compared with == stays so. A new field must not be a slice, a map
//     or a function there.
//   - Values of constants, and tags of fields.
//   - Which errors match which others with errors.Is.
//   - Options with their defaults, presets, settings in files and in the environment; verbs,
//     arguments and flags of the commands; metrics with their labels; the addresses of packages
//     monitor and inspect.
//
// # Not promised
//
//   - Literals of structs without the names of fields, and conversions between structs: a struct
//     may get fields.
//   - That a program's own type can embed one of ours without a clash of names: types may get
//     methods.
//   - Texts for people: errors, logs, help, and what the commands print without -json.
//   - Packages in internal, examples and tests, and the module bench.
package api_test

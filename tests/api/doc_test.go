// Package api_test checks the public API against the lists in this directory. An application
// written for one release keeps compiling and working with every later release. The lists specify
// what it may use, one feature per line:
//
//	0.2.0.txt    what that release added; there is one file per release, and it never changes
//	next.txt     unreleased additions, which may still change
//	except.txt   released lines that no longer apply, each below a comment with the reason
//
// go test ./tests/api generates the same lists from the compiler's export data and by running the
// library and its commands, and compares them. Modules other than the root are also compared if
// SAVEPOINT_LONG is set, as it is in make check.
//
//   - If something was removed or changed, restore it next to its replacement and mark it as
//     deprecated. Add an exception only for a result that was wrong, or for a default that needs a
//     different value to keep its effect.
//   - If something is new, SAVEPOINT_UPDATE=1 go test ./tests/api adds it to next.txt. Review the
//     new lines, because they are permanent once released.
//   - make release moves the lines of next.txt to the list of the new version.
//
// # Promised
//
//   - Every exported name of the public packages, with its type. This includes type parameters, but
//     not parameter names.
//   - Exported interfaces do not change, because applications implement them. Optional methods go
//     into a separate interface, such as engine.Feeder. Only interfaces with unexported methods may
//     grow.
//   - A comparable type stays comparable, so it must not gain a slice, map or function field.
//   - The values of constants, and struct tags.
//   - Which errors match each other under errors.Is.
//   - Options and their defaults, presets, and settings in files and in the environment; commands
//     with their arguments and flags; metrics and their labels; the routes of packages monitor and
//     inspect.
//
// # Not promised
//
//   - Unkeyed struct literals and conversions between struct types, because a struct may gain
//     fields.
//   - That an application's type can embed one of ours without a name conflict, because types may
//     gain methods.
//   - Human-readable text: error messages, logs, help, and command output without -json.
//   - The packages in internal, examples, tests and bench.
package api_test

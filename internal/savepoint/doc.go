// Package savepoint declares the values and errors that the library returns to applications, such as
// [Meta], [Head] and [RefusedError]. Applications use them through the aliases in the root package,
// [github.com/liap-tui/savepoint]. That package documents the types, constants and sentinel errors,
// and this one their fields and methods.
//
// Every exported field and method of an aliased type is public API. An operation that only the
// library needs is therefore a function, such as [PackVersion]. The library also uses [Outward] to
// prepare an error for an application, [Refusal] and [Guard] to report what an application's
// function did, and [NewWriteOptions] to apply the options of a write.
//
// The package must have the name of the root package: package keep stores names such as
// "savepoint.Version", and applications print them with %T.
package savepoint

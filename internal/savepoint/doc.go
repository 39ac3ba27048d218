// Package savepoint declares the values that the library returns to applications. The root package has
// an alias for each public type, so every exported field and method of such a type is public API.
//
// The package must keep the name of the root package: package keep stores names such as
// "savepoint.Version", and applications print them with %T.
package savepoint

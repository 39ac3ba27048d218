// Package encryption provides the keys with which a database is encrypted at rest.
//
// Set savepoint.Options.Encryption to [File] or to your own implementation of [Keys]. States,
// events and phases are then encrypted with AES-256-GCM before they are written to the file.
// docs/PRIVACY.md explains how to create, rotate and remove keys, and lists what remains readable
// without a key.
package encryption

// Package assembly opens and closes a database, registers kinds, and connects features to services.
package assembly

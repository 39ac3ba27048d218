// Package rehearsal tries a release on the stored machines.
package rehearsal

// Package rehearsal tries a release on the stored machines before it takes over.
//
// The running release calls [Extract] to copy its machines in play into a new file. The next
// release calls [Rehearse] on that file, or on any other database, to load the machines, replay a
// bounded selection of their moves, and compare the results with what is stored.
// [CheckStart] gives the same verdict on a smaller sample, if a release starts without a rehearsal.
//
// Subpackage extract defines the format of that file, and subpackage findings defines the report.
package rehearsal

// Package drill rehearses disasters with real processes against MinIO: a lost disk, competing
// servers, a frozen server and an outage of the object store. It contains only tests and
// benchmarks, which need a Unix system and are skipped if there is no minio in PATH.
//
// The game server is the test binary, executed again and configured through the environment. It
// reports every move to the test, which compares each restore with that record. All output of every
// process is also searched for the credentials.
package drill

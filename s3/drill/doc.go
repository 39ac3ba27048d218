// Package drill rehearses disasters with real processes against MinIO: a lost disk, competing
// servers, a frozen server and an outage of the object store. It contains only tests and
// benchmarks, which need a Unix system and are skipped if there is no minio in PATH.
//
// To run a game server, a test starts its own binary as a child process and configures it through
// environment variables. The server reports every move to the test, which checks each restored
// database against the reported moves. The tests also check that no process prints the credentials.
package drill

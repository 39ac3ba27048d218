// Package etcd is an engine that stores a savepoint database in an etcd cluster instead of a file
// on a single host. It is meant for fleets that hold up to a few GiB and already operate etcd.
// Every acknowledged write is on the disks of a majority of the members, and the database stays
// available while a minority of them is down.
//
//	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"}})
//	e, err := etcd.Open(ctx, client, etcd.Options{Shard: "eu-17", Addr: "10.0.1.5:7350"})
//	db, err := savepoint.Open("eu-17", &savepoint.Options{Engine: e})
//
// # Shards and owners
//
// A shard is one savepoint database. A cluster can hold many, each with its name as the key prefix.
// One process at a time owns a shard. Ownership is a key with a lease, and every transaction checks
// that key, so the cluster rejects late writes from a former owner regardless of any clock. The
// owner serves machines from memory until three quarters of its lease have passed without a
// renewal; after that, reads block. If the owner dies, another process can open the shard when the
// lease expires; after Close, it can do so immediately. OwnerOf returns the owner's address.
//
// With Options.Shared, several processes write to a shard concurrently. Each of them validates a
// machine against the store before every use, which costs a round trip, and their transactions are
// serialized.
//
// # Transactions
//
// A savepoint commit becomes one etcd transaction, or several if it exceeds etcd's limits. With the
// default limits, a transaction holds about 58 machines, with any number of events each. Each
// machine takes two keys: its head, and a block with its new events. Every transaction also
// compares and updates a single key that holds the shard's state, so positions are assigned in the
// order in which writes are acknowledged.
//
// If a response is lost, the engine resends the same transaction. At most one of the two can
// commit, and the state records each writer's latest transaction. A write is therefore either
// acknowledged or reported as not stored. It is in doubt only if the database is closed while the
// cluster is not responding.
//
// # Limits
//
// With etcd's defaults, a step is limited to a total of 96 events, snapshots and machines, and to
// 1.25 MiB. A cluster with a larger --max-txn-ops and --max-request-bytes allows larger steps; see
// Options.MaxTxnOps and MaxRequestBytes. Only times are indexed: to match other terms, Query reads
// every event in its range of positions.
//
// # Cluster requirements
//
// The cluster must compact its history automatically (--auto-compaction-retention), because etcd
// keeps every old value until then. A read that outlasts the retention continues at the latest
// revision. The quota (--quota-backend-bytes, 2 GiB by default) must be large enough for all data
// plus that history; Size reports how much is left. A full cluster rejects writes with ErrDiskFull,
// and accepts them again once there is space.
//
// A snapshot of the cluster (etcdctl snapshot save) is a backup of all shards. After a restore, the
// next owner of a shard begins a new era, which tells the readers of its feed that records may be
// missing.
//
// # Settings
//   - --auto-compaction-mode=periodic --auto-compaction-retention=10m: without these, the cluster
//     fills up.
//   - --quota-backend-bytes: DB.Stats reports the remaining quota as free disk space, and DB.Health
//     warns when it runs low. Before etcd 3.6, the cluster does not report its quota, so set
//     Options.QuotaBackendBytes to the same value.
//   - --max-txn-ops is 128 by default. For servers with hundreds of concurrent writes, set it to
//     1024, and set Options.MaxTxnOps to the same value.
//   - --max-request-bytes is 1.5 MiB by default. If you raise it, set Options.MaxRequestBytes to
//     the same value, and set the client's MaxCallSendMsgSize (2 MiB by default) 1 MiB higher.
//
// Open detects if the cluster or the client has lower limits than the options specify, and the
// engine then sends smaller transactions.
//
// Give the client a DialKeepAliveTime of 10 seconds, which is the minimum that gRPC allows, and a
// DialKeepAliveTimeout of 3 seconds. An unresponsive member is then detected after 13 seconds.
// Until then, the engine resends requests after a second, to another member if the client has
// several endpoints. With a single endpoint, set Options.Lease to 20 seconds, so that reads
// continue in the meantime.
//
// # Moving a file
//
// Package engine/transfer copies a file to a shard and back, as the example shows. If both sides
// have the same contents, transfer.Digest returns the same hash for them. A file cannot be copied
// to the cluster if any single record or state exceeds Limits().MaxStep bytes.
//
// # What is stored
//
// Every key of a shard starts with the shard's name and a zero byte. Next comes c (the state), o
// (the owner), a (the eras), h and a machine's key (its head), e (blocks of events), s (snapshots),
// p (the events that a transaction wrote), k (counts) or n (notes). Each value ends with a checksum
// of its key and content, so a corrupt value is detected when it is read, and its machine can be
// recovered. Loading a machine that is not in memory takes two round trips.
package etcd

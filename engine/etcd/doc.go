// Package etcd stores the machines of savepoint in an etcd cluster, in the place of the file on one
// machine. It is for fleets that hold up to some GiB and already operate etcd. Everything that was acknowledged is on the disks of a
// majority of the members, and the database goes on while a minority of them is away.
//
//	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"}})
//	e, err := etcd.Open(ctx, client, etcd.Options{Shard: "eu-17", Addr: "10.0.1.5:7350"})
//	db, err := savepoint.Open("eu-17", &savepoint.Options{Engine: e})
//
// # Shards and owners
//
// A shard is one savepoint database. A cluster holds many, each under the prefix of its name. One process at
// a time owns a shard: its ownership is a key with a lease, and every transaction compares that key. So the cluster
// refuses what a former owner still sends, whatever the clocks are. The owner serves machines from memory until three quarters of its lease have
// passed without a renewal; then reads wait. If the owner dies, another process may open the shard when
// the lease is over, and at once after Close. OwnerOf returns the address of the owner.
//
// With Options.Shared several processes write to a shard at once. Each of them compares a machine with the store
// before each use, which costs a round trip, and their transactions follow each other.
//
// # Transactions
//
// A commit of savepoint becomes one transaction, or several if it has more than etcd takes at once. A transaction of
// etcd's default limits holds about 58 machines with any number of events each. A machine takes two keys: its head, and a block with its new
// events. Every transaction compares and changes one key with the state of the shard, so positions are assigned in the order in which writes are acknowledged.
//
// If a response is lost, the engine sends the same transaction again: at most one of the two can be stored, and
// the state names the newest transaction of each writer. So a write is acknowledged, or refused as not stored. It is in doubt only if the
// database is closed while the cluster does not respond.
//
// # Limits
//
// With etcd's defaults a step has at most 96 events, snapshots and machines, and 1.25 MiB. A cluster with a larger --max-txn-ops and --max-request-bytes allows larger
// steps: see Options.MaxTxnOps and MaxRequestBytes. Query has an index of times only: it reads all other events between its positions.
//
// # What the cluster needs
//
// The cluster has to compact its history by itself (--auto-compaction-retention), because etcd keeps every former value until then; a read that lasts longer
// than that goes on with the newest one. Its quota (--quota-backend-bytes, 2 GiB by default) has to hold all data and that history; Size returns how much is left.
// A full cluster refuses writes with ErrDiskFull, and takes them again when there is space.
//
// A snapshot of the cluster (etcdctl snapshot save) is a backup of all shards. After one was restored, the next owner of a shard begins a new era of
// its positions, which shows the readers of its feed that records may be missing.
//
// # Settings
//
//   - --auto-compaction-mode=periodic --auto-compaction-retention=10m: without them the cluster fills up.
//   - --quota-backend-bytes: DB.Stats shows what is left as the free space of the disk, and DB.Health warns. Before
//     etcd 3.6 the cluster does not report its quota: set Options.QuotaBackendBytes to the same number.
//   - --max-txn-ops is 128 by default. For servers with hundreds of writes at once set it to 1024, and
//     Options.MaxTxnOps to the same number.
//   - --max-request-bytes is 1.5 MiB by default. If you raise it, set Options.MaxRequestBytes to the same number, and
//     MaxCallSendMsgSize of the client (2 MiB by default) to 1 MiB more.
//
// Open finds out if cluster or client take less than the options say, and the engine then sends less at once.
//
// Give the client a DialKeepAliveTime of 10 seconds, which is the least that gRPC takes, and a DialKeepAliveTimeout of
// 3: a silent member is then found after 13 seconds. Until then the engine sends requests again after a second, to
// another member if the client has several endpoints. With a single endpoint set Options.Lease to 20 seconds, so that
// reads go on meanwhile.
//
// # Moving a file
//
// Package engine/transfer copies a file to a shard and back, as the example shows; transfer.Digest of both sides is the
// same if they hold the same. A file with a single record or state of more than Limits().MaxStep bytes does not fit
// into the cluster.
//
// # What is stored
//
// All keys of a shard start with its name and a zero byte. Then follow c (the state), o (the owner), a (the eras of the
// positions), h and the key of a machine (its head), e (blocks of events), s (snapshots), p (which events a transaction
// has written), k (counts) or n (notes). Each value ends with a checksum of its key and content: a changed value is
// found when it is read, and its machine can be recovered. Loading a machine that is not in memory takes two round
// trips.
package etcd

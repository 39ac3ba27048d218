package lineage

// RequestCopy asks a continuous backup for a full copy that begins after the call. The result is
// closed when that copy has been stored.
//
// RequestCopy is a variable, which package backup sets, so that it does not become part of that
// package's API. A public type crosses: continuous is a *backup.Continuous.
var RequestCopy func(continuous any) <-chan struct{}

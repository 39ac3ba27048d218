package health

import (
	"cmp"
	"time"

	"github.com/liap-tui/savepoint/report"
)

// maxBehind is how far the continuous backup may fall behind before the health check reports it. It
// is twice the largest allowed Options.Backup.Delay.
const maxBehind = time.Minute

// maxStalled is how long the continuous backup may make no progress before it is Failing.
const maxStalled = 5 * time.Minute

// continuous checks whether the continuous backup can restore a recent point in time. Most problems
// count only as Degraded at first. A server should still be sent players while its first full copy
// is being stored, or during a short outage of the object store.
func (v *verdict) continuous() {
	const retried = "the backup keeps retrying, and writes continue"
	c := &v.now.Continuous
	switch {
	case v.now.Unconfigured != "":
		v.add(report.Degraded, "backup_unconfigured", "%s", v.now.Unconfigured)
	case !c.On:
	case c.OtherDatabase:
		v.add(report.Failing, "backup_other_database", "%s", c.Error)
	case c.Lease == "lost": // Nothing is retried, and the lease has its own reason.
	case c.Stalled > maxStalled:
		// Nothing can be stored without the lease, so its error comes first.
		cause := cmp.Or(c.LeaseError, c.Error, c.CopyError, "its target has not responded yet")
		v.add(report.Failing, "continuous_backup", "the continuous backup has been stalled for %v, so the latest changes would be lost with the disk: %s: %s", c.Stalled.Round(time.Second), cause, retried)
	case c.Behind > maxBehind:
		v.add(report.Degraded, "continuous_backup", "the continuous backup is %v behind: %s: %s", c.Behind.Round(time.Second), cmp.Or(c.Error, "its target has not responded yet"), retried)
	case c.CopyError != "":
		v.add(report.Degraded, "continuous_backup", "the last full copy for the continuous backup failed: %s: %s", c.CopyError, retried)
	case c.Incomplete:
		v.add(report.Degraded, "backup_incomplete", "the latest changes cannot be restored until the continuous backup has found or stored a full copy: this resolves itself, and writes continue")
	}
	if c.OtherServer {
		v.add(report.Degraded, "backup_other_server", "another server is backing up a copy of this database to the same location: stop one of them, or give it a different backup location")
	}
}

// lease checks whether this server still holds the lease on its backup. Only a backup that is set
// with Options.Backup.URL has a lease.
func (v *verdict) lease() {
	switch c := &v.now.Continuous; c.Lease {
	case "uncertain":
		status, effect := report.Degraded, "nothing is backed up"
		if v.now.StrictLease {
			status, effect = report.Failing, "writes are rejected"
		}
		v.add(status, "backup_lease", "%s until the lease is confirmed: %s", effect, cmp.Or(c.LeaseError, "the object store has not responded yet: check it and the network"))
	case "lost":
		v.add(report.Failing, "backup_lease", "the backup lease was lost: %s: stop this server, and keep its file, which may contain moves that the backup lacks", cmp.Or(c.LeaseError, "another server holds it"))
	}
}

//go:build !unix

package atomicfile

import "os"

// OtherOwner always reports that the owners do not differ. On these systems, files inherit the
// permissions of their directory, so there is no need to change their owner.
func OtherOwner(_, _ os.FileInfo) (uid, gid int, other bool) { return 0, 0, false }

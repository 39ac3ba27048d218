//go:build !unix

package atomicfile

import "os"

// OtherOwner reports no owner, because files inherit the permissions of their directory.
func OtherOwner(_, _ os.FileInfo) (uid, gid int, other bool) { return 0, 0, false }

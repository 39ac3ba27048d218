//go:build !linux && !darwin && !freebsd

package handover

// peerCredentials assumes the current user. On these systems, only the owner and mode of the
// socket's file keep other users out.
func peerCredentials(int) (uid, pid int, err error) { return currentUser(), 0, nil }

package system

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// OpenWatch reports when any process, including this one, opens or closes a file.
type OpenWatch struct {
	events *os.File
	info   os.FileInfo // of the file
}

// WatchOpens calls changed, in a separate goroutine, with the number of times that f was opened and
// closed. The kernel coalesces consecutive identical events, so both numbers can be too low. If the
// kernel's event queue overflowed, lost is called after changed.
func WatchOpens(f *os.File, changed func(opened, closed int), lost func()) (*OpenWatch, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	w := &OpenWatch{os.NewFile(uintptr(fd), "inotify"), info}
	// The link refers to the open file, even if another file is at its path by now.
	if _, err := syscall.InotifyAddWatch(fd, fmt.Sprintf("/proc/self/fd/%d", f.Fd()), syscall.IN_OPEN|syscall.IN_CLOSE); err != nil {
		w.events.Close()
		return nil, os.NewSyscallError("inotify_add_watch", err)
	}
	go w.run(changed, lost)
	return w, nil
}

func (w *OpenWatch) run(changed func(opened, closed int), lost func()) {
	b := make([]byte, 4<<10)
	for {
		n, err := w.events.Read(b)
		if err != nil || n == 0 {
			return
		}
		var opened, closed int
		overflow := false
		for e := b[:n]; len(e) >= syscall.SizeofInotifyEvent; {
			switch mask := binary.NativeEndian.Uint32(e[4:]); {
			case mask&syscall.IN_Q_OVERFLOW != 0:
				overflow = true
			case mask&syscall.IN_OPEN != 0:
				opened++
			case mask&syscall.IN_CLOSE != 0:
				closed++
			}
			nameLen := int(binary.NativeEndian.Uint32(e[12:]))
			e = e[min(len(e), syscall.SizeofInotifyEvent+nameLen):]
		}
		changed(opened, closed)
		if overflow {
			lost()
		}
	}
}

// Stop ends the callbacks. One that is in progress may still be running when it returns.
func (w *OpenWatch) Stop() { w.events.Close() }

// OpenElsewhere reports whether another process has the file at path open. It sees only the
// processes that this one may inspect.
func (w *OpenWatch) OpenElsewhere(path string) bool {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return false
	}
	name := filepath.Base(path)
	self := strconv.Itoa(os.Getpid())
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		if filepath.Base(p) == self {
			continue
		}
		entries, err := os.ReadDir(p + "/fd")
		if err != nil {
			continue // it has exited, or belongs to another user
		}
		for _, e := range entries {
			fd := p + "/fd/" + e.Name()
			if at, err := os.Readlink(fd); err != nil || filepath.Base(at) != name {
				continue
			}
			if at, err := os.Stat(fd); err == nil && os.SameFile(at, w.info) {
				return true
			}
		}
	}
	return false
}

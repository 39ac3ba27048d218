//go:build darwin || freebsd || netbsd

package fileid

import (
	"os"
	"syscall"
)

func of(f *os.File) ID { return idOf(f.Stat()) }

func at(path string) ID { return idOf(os.Stat(path)) }

func idOf(info os.FileInfo, err error) ID {
	if err != nil {
		return ID{}
	}
	s := info.Sys().(*syscall.Stat_t)
	return ID{uint64(s.Ino), uint64(max(0, s.Birthtimespec.Nano()))}
}

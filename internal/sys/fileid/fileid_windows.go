package fileid

import (
	"os"
	"syscall"
)

func of(f *os.File) ID {
	var info syscall.ByHandleFileInformation
	if syscall.GetFileInformationByHandle(syscall.Handle(f.Fd()), &info) != nil {
		return ID{}
	}
	return ID{uint64(info.FileIndexHigh)<<32 | uint64(info.FileIndexLow), uint64(max(0, info.CreationTime.Nanoseconds()))}
}

func at(path string) ID {
	f, err := os.Open(path)
	if err != nil {
		return ID{}
	}
	defer f.Close()
	return of(f)
}

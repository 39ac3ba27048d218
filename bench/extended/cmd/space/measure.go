//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint"
)

// columns are the figures of a stage, in the order in which they are printed.
var columns = []string{
	"file",      // the length of the file
	"disk",      // the blocks that it occupies
	"values",    // keys and values
	"pageovh",   // the rest of the pages that hold them
	"journal",   // the pages of the journal
	"spare",     // the pages of the bucket "spare"
	"free",      // free pages
	"system",    // bbolt's own pages
	"beyond",    // the part of the file after the last page
	"rssanon",   // the resident memory of the process, without mapped files
	"heapinuse", // the spans of the Go heap that are in use
	"heapalloc", // the objects in those spans
	"offheap",   // the part of rssanon that the Go runtime does not manage
}

// figures maps the names of columns to bytes.
type figures map[string]int64

func printHeader() { fmt.Println("stage\t" + strings.Join(columns, "\t")) }

// print prints one row. A column that f lacks stays empty.
func (f figures) print(stage string) {
	cells := make([]string, len(columns))
	for i, name := range columns {
		if n, ok := f[name]; ok {
			cells[i] = mib(n)
		}
	}
	fmt.Println(stage + "\t" + strings.Join(cells, "\t"))
}

func mib(n int64) string { return fmt.Sprintf("%.2f", float64(n)/(1<<20)) }

// printClosed prints a stage in which the file is closed.
func printClosed(stage string) error {
	f, err := measure()
	if err != nil {
		return err
	}
	f.print(stage)
	return nil
}

// printOpen prints a stage in which db has the file open, including the use of the file's pages.
func printOpen(ctx context.Context, stage string, db *savepoint.DB) error {
	f, err := measure()
	if err != nil {
		return err
	}
	usage, err := db.Buckets(ctx)
	if err != nil {
		return err
	}
	f["file"] = usage.FileBytes
	f["free"] = usage.FreePages * usage.PageBytes
	f["system"] = usage.SystemPages * usage.PageBytes
	f["beyond"] = usage.FileBytes - usage.Pages*usage.PageBytes
	f["values"], f["pageovh"], f["journal"], f["spare"] = 0, 0, 0, 0
	for _, b := range usage.Buckets {
		pages, values := b.Pages*usage.PageBytes, b.KeyBytes+b.ValueBytes
		if b.Name == "journal" || b.Name == "spare" {
			f[b.Name] = pages
			continue
		}
		f["values"] += values
		if pages > 0 { // A small bucket has no pages of its own.
			f["pageovh"] += pages - values
		}
	}
	f.print(stage)
	return nil
}

// measure returns the figures that do not need an open database.
func measure() (figures, error) {
	info, err := os.Stat(*path)
	if err != nil {
		return nil, err
	}
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	resident, err := residentMemory()
	if err != nil {
		return nil, err
	}
	return figures{
		"file":      info.Size(),
		"disk":      info.Sys().(*syscall.Stat_t).Blocks * 512,
		"rssanon":   resident,
		"heapinuse": int64(mem.HeapInuse),
		"heapalloc": int64(mem.HeapAlloc),
		"offheap":   resident - int64(mem.Sys-mem.HeapReleased),
	}, nil
}

// residentMemory returns the process's RssAnon, in bytes.
func residentMemory() (int64, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(status), "RssAnon:")
	var kib int64
	if _, err := fmt.Sscan(value, &kib); err != nil {
		return 0, fmt.Errorf("read RssAnon in /proc/self/status: %w", err)
	}
	return kib << 10, nil
}

// peakMemory calls fn, and returns the highest residentMemory that it saw during the call.
func peakMemory(fn func() error) (peak int64, err error) {
	done := make(chan error, 1)
	go func() { done <- fn() }()
	for samples := time.Tick(20 * time.Millisecond); ; {
		select {
		case err := <-done:
			return peak, err
		case <-samples:
			resident, err := residentMemory()
			if err != nil {
				return 0, errors.Join(err, <-done)
			}
			peak = max(peak, resident)
		}
	}
}

// cpuTime returns the processor time that the process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // It fails only for invalid arguments.
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

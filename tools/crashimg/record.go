package main

import (
	"fmt"
	"os"
	"time"

	"github.com/liap-tui/savepoint/tools/crashimg/trace"
)

// record runs the workload under strace and saves its trace. It exits if the workload fails or
// acknowledges nothing, because a check of such a trace would prove nothing.
func record(o options) {
	emptyDir(o.dir)
	start := time.Now()
	log := o.trace + ".strace"
	argv := append([]string{"sh", "-c", `cd "$0" && exec "$@"`, o.dir}, o.workload...)
	events, err := trace.RecordStrace(o.dir, log, argv)
	os.Remove(log)
	must(err)

	n := map[trace.Kind]int{}
	for _, e := range events {
		n[e.Kind]++
	}
	fmt.Printf("recorded %d events in %.1fs: %d writes, %d size changes, %d syncs, %d directory syncs, %d appends, %d acknowledgements\n",
		len(events), time.Since(start).Seconds(), n[trace.Write], n[trace.Trunc], n[trace.SyncEnd],
		n[trace.DirSync], n[trace.Begin], n[trace.Ack])
	if n[trace.Ack] == 0 {
		fatalf("the workload acknowledged nothing")
	}
	must(trace.Save(o.trace, events))
}

package main

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/tools/crashimg/trace"
)

// maxExamples is the number of failing images of each category that are printed and saved.
const maxExamples = 5

// A crash is an image, together with the workload's progress at its crash point.
type crash struct {
	image trace.Image
	point int // an index into the trace
	acked map[string]uint64
	begun map[string][]trace.Event
}

// check verifies the crash images of a trace, and reports whether all of them passed.
func check(o options) bool {
	events, err := trace.Load(o.trace)
	must(err)
	scratch, err := os.MkdirTemp(o.scratch, "crashimg")
	must(err)
	defer os.RemoveAll(scratch)

	start := time.Now()
	crashes := make(chan crash, 8)
	r := results{options: o, categories: map[string]int{}}
	var workers sync.WaitGroup
	for i := range o.jobs {
		workers.Go(func() {
			v := verifier{argv: o.verify, timeout: o.timeout}
			defer v.stop()
			dir := filepath.Join(scratch, strconv.Itoa(i))
			for c := range crashes {
				writeImage(dir, c.image)
				have, failure := v.verify(filepath.Join(dir, o.db))
				if failure == "" {
					failure = compare(have, c.acked, c.begun)
				}
				r.add(c, have, failure)
			}
		})
	}
	o.perPoint = min(o.perPoint, o.images)
	points := crashPoints(events, o.images/o.perPoint)
	duplicates, uncertain := generate(o, events, points, crashes)
	close(crashes)
	workers.Wait()

	fmt.Printf("%d crash points, %d different crash images (%d duplicates skipped, %d without the database file), up to %d uncertain writes; %.1fs\n",
		len(points), r.total, duplicates, r.absent, uncertain, time.Since(start).Seconds())
	if r.failed == 0 {
		fmt.Println("PASS: every image opened, with all acknowledged appends and no partial append")
		return true
	}
	fmt.Printf("FAIL: %d images\n", r.failed)
	for _, category := range slices.Sorted(maps.Keys(r.categories)) {
		fmt.Printf("  %6d  %s\n", r.categories[category], category)
	}
	for _, example := range r.examples[:min(len(r.examples), 40)] {
		fmt.Println("  for example,", example)
	}
	return false
}

// crashPoints returns the indexes of the events before which a crash is simulated: those that make
// something durable, since the most writes are uncertain just before them, renames, unlinks, and
// the end of the trace. If there are more than limit, it returns an evenly spaced sample.
func crashPoints(events []trace.Event, limit int) []int {
	var points []int
	for i, e := range events {
		switch e.Kind {
		case trace.SyncEnd, trace.Rename, trace.Unlink, trace.DirSync:
			points = append(points, i)
		case trace.WriteEnd:
			if e.Sync {
				points = append(points, i)
			}
		}
	}
	points = append(points, len(events))
	if len(points) <= limit {
		return points
	}
	sample := make([]int, limit)
	for i := range sample {
		sample[i] = points[i*len(points)/limit]
	}
	return sample
}

// generate sends the distinct images of each crash point to out. It returns the number of
// duplicates that it skipped, and the largest number of uncertain writes at any point.
func generate(o options, events []trace.Event, points []int, out chan<- crash) (duplicates, uncertain int) {
	model := trace.NewModel()
	seen := map[[sha256.Size]byte]bool{}
	next := 0
	for _, point := range points {
		for ; next < point; next++ {
			model.Step(events[next])
		}
		uncertain = max(uncertain, model.Uncertain())
		// Shallow copies are enough, because the model only appends to the slices in Begun.
		c := crash{point: point, acked: maps.Clone(model.Acked), begun: maps.Clone(model.Begun)}
		model.Images(o.perPoint, rand.New(rand.NewSource(o.seed+int64(point))), func(image trace.Image) bool {
			c.image = image
			if key := c.hash(); seen[key] {
				duplicates++
			} else {
				seen[key] = true
				out <- c
			}
			return true
		})
	}
	return duplicates, uncertain
}

// hash identifies the files of a crash and the acknowledgements that they must satisfy.
func (c crash) hash() [sha256.Size]byte {
	h := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(c.image.Files)) {
		fmt.Fprintf(h, "%s %d\n", name, len(c.image.Files[name]))
		h.Write(c.image.Files[name])
	}
	fmt.Fprint(h, c.acked)
	return [sha256.Size]byte(h.Sum(nil))
}

// writeImage replaces the contents of dir with the files of an image.
func writeImage(dir string, image trace.Image) {
	emptyDir(dir)
	for name, data := range image.Files {
		path := filepath.Join(dir, name)
		must(os.MkdirAll(filepath.Dir(path), 0o755))
		must(os.WriteFile(path, data, 0o600))
	}
}

// results collects the outcomes from concurrent verifiers.
type results struct {
	options options

	mu                    sync.Mutex
	total, absent, failed int
	categories            map[string]int // the number of failures in each category
	examples              []string
}

// add records the outcome for one image. An empty failure means that the image passed.
func (r *results) add(c crash, have map[string]uint64, failure string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total++
	if _, ok := c.image.Files[r.options.db]; !ok {
		r.absent++
	}
	if failure == "" {
		return
	}
	r.failed++
	category := strings.Fields(failure)[0]
	if category == "BAD" || category == "DIED" {
		category = fmt.Sprintf("%.60s", failure)
		if len(c.acked) == 0 {
			category = "(before any acknowledgement) " + category
		}
	}
	r.categories[category]++
	if r.categories[category] > maxExamples {
		return
	}
	example := fmt.Sprintf("event %d, %s: %s", c.point, c.image.How, failure)
	r.examples = append(r.examples, example)
	if r.options.saveBad != "" {
		dir := filepath.Join(r.options.saveBad, fmt.Sprintf("bad-%d", r.failed))
		writeImage(dir, c.image)
		why := fmt.Appendf(nil, "%s\nacknowledged %v\nfound %v\n", example, c.acked, have)
		must(os.WriteFile(filepath.Join(dir, "WHY.txt"), why, 0o600))
	}
}

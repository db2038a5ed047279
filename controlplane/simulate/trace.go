// Package simulate replays a trace in the Standard Workload Format of the Parallel Workloads Archive. It runs the
// trace through Runink's scheduler and, for comparison, through first-come, first-served scheduling and EASY
// backfill.
//
// All three algorithms treat the machine as a single pool of CPUs, because a trace contains no other information
// about it.
package simulate

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// Job is one line of a trace. Times are in seconds.
type Job struct {
	Submit, Runtime, Limit int64
	CPUs                   int64
	User, Group            int64
}

// Trace is a workload.
type Trace struct {
	CPUs int64 // size of the machine; 0 if the header does not specify it
	Jobs []Job // sorted by submission time

	Unusable         int // lines skipped because the job never ran or has no size
	TruncatedJobs    int // jobs that exceeded their time limit and are truncated to it
	JobsWithoutLimit int // jobs without a time limit, whose run time is used as the limit
}

// Zero-based indexes of the fields that the replay reads.
const (
	fieldSubmit    = 1
	fieldRuntime   = 3
	fieldAllocated = 4
	fieldRequested = 7
	fieldLimit     = 8
	fieldUser      = 11
	fieldGroup     = 12
	numFields      = 18

	// maxValue limits the numbers in a trace, so that products and sums cannot overflow.
	maxValue = 1 << 32
)

// Read parses a trace, which may be gzip-compressed. name is used in error messages.
func Read(name string, in io.Reader) (*Trace, error) {
	buffered := bufio.NewReader(in)
	in = buffered
	if magic, _ := buffered.Peek(2); bytes.Equal(magic, []byte{0x1f, 0x8b}) {
		var err error
		if in, err = gzip.NewReader(buffered); err != nil {
			return nil, errs.Wrap("read "+name, err)
		}
	}
	t, lines := &Trace{}, bufio.NewScanner(in)
	var nodes int64
	for number := 1; lines.Scan(); number++ {
		line := strings.TrimSpace(strings.TrimPrefix(lines.Text(), "\ufeff"))
		var err error
		if comment, ok := strings.CutPrefix(line, ";"); ok {
			t.CPUs, nodes = cmp.Or(t.CPUs, header(comment, "MaxProcs")), cmp.Or(nodes, header(comment, "MaxNodes"))
		} else if line != "" {
			err = t.add(strings.Fields(line))
		}
		if err != nil {
			return nil, errs.E(errs.Invalid, "read trace", "%w", err).At(fmt.Sprint(name, ":", number)).
				WithHint("each line in the Standard Workload Format has %d numbers, with -1 for unknown values", numFields)
		}
	}
	if err := lines.Err(); err != nil {
		return nil, errs.Wrap("read "+name, err)
	}
	if len(t.Jobs) == 0 {
		return nil, errs.E(errs.Invalid, "read trace", "%s contains no job that ran", name).WithHint("use a file in the Standard Workload Format")
	}
	t.CPUs = cmp.Or(t.CPUs, nodes)
	slices.SortStableFunc(t.Jobs, func(a, b Job) int { return cmp.Compare(a.Submit, b.Submit) })
	return t, nil
}

// Text returns the trace in the format that Read parses.
func (t *Trace) Text() []byte {
	text := fmt.Appendf(nil, "; MaxProcs: %d\n", t.CPUs)
	for i, j := range t.Jobs {
		text = fmt.Appendf(text, "%d %d -1 %d %d -1 -1 %[4]d %d -1 1 %d %d -1 -1 -1 -1 -1\n", i+1, j.Submit, j.Runtime, j.CPUs, j.Limit, j.User, j.Group)
	}
	return text
}

func header(comment, key string) int64 {
	name, value, _ := strings.Cut(comment, ":")
	if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 32); err == nil && strings.TrimSpace(name) == key {
		return max(0, n)
	}
	return 0
}

func (t *Trace) add(fields []string) error {
	if len(fields) != numFields {
		return fmt.Errorf("the line has %d fields", len(fields))
	}
	var n [numFields]int64
	for _, i := range []int{fieldSubmit, fieldRuntime, fieldAllocated, fieldRequested, fieldLimit, fieldUser, fieldGroup} {
		value, err := strconv.ParseFloat(fields[i], 64)
		if err != nil || !(value >= -1 && value < maxValue) {
			return fmt.Errorf("field %d is %.40q, which is not a number from -1 to %d", i+1, fields[i], maxValue-1)
		}
		n[i] = int64(value)
	}
	j := Job{Submit: n[fieldSubmit], Runtime: max(1, n[fieldRuntime]), Limit: n[fieldLimit], CPUs: n[fieldAllocated], User: n[fieldUser], Group: n[fieldGroup]}
	if j.CPUs <= 0 {
		j.CPUs = n[fieldRequested]
	}
	switch {
	case j.Submit < 0 || n[fieldRuntime] < 0 || j.CPUs <= 0:
		t.Unusable++
		return nil
	case j.Limit <= 0:
		j.Limit = j.Runtime
		t.JobsWithoutLimit++
	case j.Runtime > j.Limit:
		j.Runtime = j.Limit
		t.TruncatedJobs++
	}
	t.Jobs = append(t.Jobs, j)
	return nil
}

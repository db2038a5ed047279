// Package simulate replays a trace in the Standard Workload Format of the Parallel Workloads Archive: with Runink's
// scheduler, and for comparison first come, first served and with EASY backfill.
//
// All three see the machine as one pool of processors, which is all that a trace says about it.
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

// Job is one line of a trace. Times are seconds.
type Job struct {
	Submit, Runtime, Limit int64
	CPUs                   int64
	User, Group            int64
}

// Trace is a workload.
type Trace struct {
	CPUs int64 // of the machine; 0 if the header does not say
	Jobs []Job // by submission

	Unusable int // lines left out, because the job never ran or has no size
	Cut      int // jobs that ran beyond their time limit, and end there in the replay
	Guessed  int // jobs without a time limit, whose run time stands for it
}

// The fields of a line that the replay reads, from 0.
const (
	fieldSubmit    = 1
	fieldRuntime   = 3
	fieldAllocated = 4
	fieldRequested = 7
	fieldLimit     = 8
	fieldUser      = 11
	fieldGroup     = 12
	fields         = 18

	// largest bounds the numbers of a trace, so that products and sums cannot overflow.
	largest = 1 << 32
)

// Read reads a trace, which may be compressed by gzip. name is for errors.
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
				WithHint("a line of the Standard Workload Format has %d numbers, and -1 for what is not known", fields)
		}
	}
	if err := lines.Err(); err != nil {
		return nil, errs.Wrap("read "+name, err)
	}
	if len(t.Jobs) == 0 {
		return nil, errs.E(errs.Invalid, "read trace", "%s has no job that ran", name).WithHint("give a file in the Standard Workload Format")
	}
	t.CPUs = cmp.Or(t.CPUs, nodes)
	slices.SortStableFunc(t.Jobs, func(a, b Job) int { return cmp.Compare(a.Submit, b.Submit) })
	return t, nil
}

func header(comment, key string) int64 {
	name, value, _ := strings.Cut(comment, ":")
	if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 32); err == nil && strings.TrimSpace(name) == key {
		return max(0, n)
	}
	return 0
}

func (t *Trace) add(words []string) error {
	if len(words) != fields {
		return fmt.Errorf("the line has %d fields", len(words))
	}
	var n [fields]int64
	for _, i := range []int{fieldSubmit, fieldRuntime, fieldAllocated, fieldRequested, fieldLimit, fieldUser, fieldGroup} {
		value, err := strconv.ParseFloat(words[i], 64)
		if err != nil || !(value >= -1 && value < largest) {
			return fmt.Errorf("field %d is %.40q, which is not a number from -1 to %d", i+1, words[i], largest-1)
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
		t.Guessed++
	case j.Runtime > j.Limit:
		j.Runtime = j.Limit
		t.Cut++
	}
	t.Jobs = append(t.Jobs, j)
	return nil
}

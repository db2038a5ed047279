package service

import (
	"maps"
	"sync"
	"time"

	"github.com/runink/runink/internal/mapsx"
)

// Submission is a kind of request with which users submit work.
type Submission string

// The kinds of submissions.
const (
	JobSubmissions Submission = "job submissions"
	RunSubmissions Submission = "run submissions"
	Uploads        Submission = "uploads"
)

// failureMemory is how long a series of failures is remembered after its last failure.
const failureMemory = 15 * time.Minute

// Failures is a series of submissions that failed through no fault of their senders, with no success in between.
type Failures struct {
	Count       int
	First, Last time.Time
	LongestGap  time.Duration // between two consecutive failures
	Err         error         // the last one
}

// SubmissionLog remembers which kinds of submissions keep failing on this replica, so that a cause that no check knows
// is still reported. The zero value is ready to use. It is safe for concurrent use.
type SubmissionLog struct {
	mu      sync.Mutex
	failing map[Submission]Failures
}

// Record notes a success if err is nil, and otherwise a failure of the cluster.
func (l *SubmissionLog) Record(kind Submission, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		delete(l.failing, kind)
		return
	}
	mapsx.Init(&l.failing)
	f := l.failing[kind]
	if time.Since(f.Last) > failureMemory {
		f = Failures{First: time.Now(), Last: time.Now()}
	}
	l.failing[kind] = Failures{Count: f.Count + 1, First: f.First, Last: time.Now(), LongestGap: max(f.LongestGap, time.Since(f.Last)), Err: err}
}

// Failing returns the current series of failures.
func (l *SubmissionLog) Failing() map[Submission]Failures {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.failing, func(_ Submission, f Failures) bool { return time.Since(f.Last) > failureMemory })
	return maps.Clone(l.failing)
}

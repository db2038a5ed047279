package job

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
)

// fakeAttempt is an attempt of run "r" with an empty record.
type fakeAttempt struct {
	workload.Attempt
	dir        string
	superseded bool
}

func (a fakeAttempt) Dir() string                          { return a.dir }
func (a fakeAttempt) Superseded() bool                     { return a.superseded }
func (fakeAttempt) Key() (run, slice string, epoch uint64) { return "r", "s", 1 }
func (fakeAttempt) Record() workload.Record                { return workload.Record{} }

func TestACallWaitsWhileItsJobIsPrepared(t *testing.T) {
	for _, starts := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			rn := &Runner{node: &fakeNode{ctx: t.Context()}}
			j := rn.NewJob(fakeAttempt{dir: t.TempDir()}, &apiv1.SliceAssignment{Job: true})
			rn.deps.Jobs = func() []*Job { return []*Job{j} }
			if pidfd, _ := rn.jobProcess(t.Context(), "r", false); pidfd != nil {
				t.Fatal("the job has a process before its launch")
			}
			found := make(chan *os.File, 1)
			go func() {
				pidfd, _ := rn.jobProcess(t.Context(), "r", true)
				found <- pidfd
			}()
			time.Sleep(time.Hour)
			if len(found) > 0 {
				t.Fatal("the call did not wait")
			}
			if starts {
				j.Serve(t.Context(), os.Stdin)
			} else {
				j.Release()
			}
			if got := <-found != nil; got != starts {
				t.Errorf("job started: %t, but the call found its process: %t", starts, got)
			}
		})
	}
}

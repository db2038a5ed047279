package tasks_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/testenv"
)

// onRun makes f see every request to a worker. If f returns a response, the worker does not get the request.
func onRun(c *taskstest.Cluster, f func(to tasks.Peer, req *tasks.Request) *tasks.Response) {
	var mu sync.Mutex
	c.Intercept = func(_, to tasks.Peer, client tasks.Client) tasks.Client {
		h := hooksOf(client)
		h.run = func(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
			mu.Lock()
			res := f(to, req)
			mu.Unlock()
			if res != nil {
				return res, nil
			}
			return client.Run(ctx, req, started)
		}
		return h
	}
}

// The files of a join go once the coordinator holds the few groups that they have led to.
func TestUnneededFilesAreDeleted(t *testing.T) {
	dsl := pipeline(customers, days, `@step("join", from="orders", with="customers", on=[customer], kind=full)`, `@step("aggregate", name="all", key=[], n="count()")`,
		`@source("file://orders/*.csv", name="again")`, `@step("join", name="both", from="again", with="all", on="id=n", kind=left)`)
	c, deleted := &taskstest.Cluster{Workers: 2, TaskBytes: taskBytes}, 0
	onRun(c, func(_ tasks.Peer, req *tasks.Request) *tasks.Response {
		if req.Chore != nil {
			deleted += len(req.Chore.Delete)
		}
		return nil
	})
	checkAsTasks(t, writeData(t), dsl, c, 0)
	if deleted == 0 || retries(c.Report) > 0 {
		t.Errorf("%d outputs were deleted and %d tasks repeated, want some and none", deleted, retries(c.Report))
	}
}

func TestLostWorkerCostsOnlyItsOwnFiles(t *testing.T) {
	c := &taskstest.Cluster{Workers: 3, TaskBytes: taskBytes}
	ranOn := map[[2]int][]tasks.Peer{}
	var killed tasks.Peer
	onRun(c, func(to tasks.Peer, req *tasks.Request) *tasks.Response {
		if req.Chore != nil {
			return nil
		}
		task := [2]int{req.Stage, req.Task.Index}
		if before := ranOn[task]; req.Stage < 3 && killed.Epoch > 0 && len(before) > 0 && !slices.Contains(before, killed) {
			t.Errorf("task %v of %v is repeated after the loss of %v", task, before, killed)
		}
		ranOn[task] = append(ranOn[task], to)
		if killed.Epoch == 0 && req.Task.Channel.Kind() == engine.ChannelMerged {
			killed = to
			if err := c.Kill(to, true); err != nil {
				t.Error(err)
			}
		}
		return nil
	})
	if checkSame(t, shuffling, c); killed.Epoch == 0 {
		t.Error("no worker got a task of the last stage")
	}
}

// Once space is short, an output goes as soon as its last reader has finished. No plan may read it again.
func TestShortOfSpaceRepeatsNothing(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	for _, tt := range pipelines {
		t.Run(tt.name, func(t *testing.T) {
			c, failedStage := &taskstest.Cluster{Workers: 2, TaskBytes: 48 << 10}, -1
			onRun(c, func(_ tasks.Peer, req *tasks.Request) *tasks.Response {
				if failedStage >= 0 || req.Chore != nil {
					return nil
				}
				failedStage = req.Stage
				return &tasks.Response{Failure: &tasks.Failure{Kind: errs.Exhausted.String(), Message: "no space"}}
			})
			if checkAsTasks(t, dir, tt.dsl, c, 0).err != nil {
				return // Tasks are repeated to find the first error.
			}
			for i, s := range c.Report.Stages {
				if s.Retries > 1 && !strings.Contains(s.Name, "read notes") || s.Retries == 1 && i != failedStage { // Tasks guess where a note starts.
					t.Errorf("%s has %d retries", s.Name, s.Retries)
				}
			}
		})
	}
}

// meteredSpace counts the bytes in its files, and limits them.
type meteredSpace struct {
	scratch.Space
	limit int64
	used  atomic.Int64
}

type meteredFile struct {
	scratch.File
	space      *meteredSpace
	size, used int64
}

func (s *meteredSpace) New() (scratch.File, error) {
	f, err := s.Space.New()
	return &meteredFile{File: f, space: s}, err
}

func (f *meteredFile) add(bytes int64) {
	f.used += bytes
	f.space.used.Add(bytes)
}

func (f *meteredFile) WriteAt(p []byte, off int64) (int, error) {
	more := max(off+int64(len(p))-f.size, 0)
	if f.space.used.Load()+more > f.space.limit {
		return 0, errs.E(errs.Exhausted, "", "no space left on device")
	}
	f.size += more
	f.add(more)
	return f.File.WriteAt(p, off)
}

func (f *meteredFile) Discard(block int) error {
	f.add(-scratch.BlockSize)
	return f.File.Discard(block)
}

func (f *meteredFile) Close() error {
	f.add(-f.used)
	return f.File.Close()
}

// The sort writes its rows three times, and the sink once more.
func TestSortNeedsRoomForFewerCopies(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "wide.csv", lines("id,text", 20_000, func(i int) string { return fmt.Sprint(i*7919%20_000, ",", strings.Repeat("x", 400)) }))
	p := compileIn(t, dir, pipeline(`@source("file://wide.csv")`, `@step("sort", by=[id])`))
	runWithin := func(limit int64) result {
		space := &meteredSpace{limit: limit}
		c := &taskstest.Cluster{TaskBytes: 1 << 20, Configure: func(_ tasks.Peer, job *engine.Job) { space.Space, job.Scratch = job.Scratch, space }}
		return run(t, p, dir, stock.Program(), c, 0)
	}
	const oneCopy = 20_000 * 410
	want := runWithin(1 << 40)
	if want.err != nil {
		t.Fatal(want.err)
	}
	runWithin(oneCopy*7/3).checkEquals(t, want)
}

package engine

import "github.com/runink/runink/pipeline/parallel"

// stageTrace describes the order of a stage's work to a parallel.Tracer. Each chunk has two tasks: a job of the
// workers, which reads and loads it, and its commit.
type stageTrace struct {
	jobs            *parallel.Pool
	read, committed parallel.Counter // numbers of chunks
}

// beginRead enters the job of chunk seq, which has to wait for the given number of commits.
func (t *stageTrace) beginRead(seq, commits uint64) (commit *parallel.Task) {
	job := t.jobs.Begin()
	t.committed.Await(commits)
	t.read.Await(seq)
	commit = parallel.Fork()
	commit.Enter()
	job.Need()
	t.committed.Await(seq)
	commit.Leave()
	return commit
}

// endCommit records that a chunk is complete.
func (t *stageTrace) endCommit(commit *parallel.Task) {
	commit.Enter()
	t.committed.Advance()
	commit.Leave()
}

// wait records the end of a stage with the given number of commits.
func (t *stageTrace) wait(commits uint64) {
	t.jobs.Wait()
	t.committed.Await(commits)
}

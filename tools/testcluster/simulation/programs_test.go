package simulation

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testcluster/tablemodel"
)

// loadProgram returns what the slice runs in place of the engine or of a job's first process.
func (s *simSlice) loadProgram() (func() error, error) {
	if s.spec.Host != nil {
		var l v1.JobLaunch
		if err := readJSON(s.files[0], &l); err != nil {
			return nil, err
		}
		s.execution.work, s.execution.attempt = jobName(l.Job.Id), uint64(l.Job.Restarts)
		s.execution.exclusive = l.Job.Spec.Partition != continuingPartition
		return func() error { return s.runJob(&l) }, nil
	}
	var first slicechan.Down
	if err := json.Unmarshal(s.spec.Spec, &first); err != nil {
		return nil, err
	}
	if first.Spec.Stream {
		return (&counter{simSlice: s}).run, nil
	}
	if first.Spec.Params[tablemodel.TextParam] != "" {
		return func() error { return s.runTables(first.Spec) }, nil
	}
	if first.Spec.Params[dividedParam] != "" {
		if scaling := first.Spec.Scaling; scaling != nil && scaling.Role == slicechan.RoleWorker {
			s.execution.work, s.execution.attempt = s.spec.ID, 0 // Its epochs are not those of the run.
		}
		return func() error { return s.runDivided(first.Spec) }, nil
	}
	return func() error { return s.runBatch(first.Spec) }, nil
}

func readJSON(f *os.File, v any) error {
	return json.NewDecoder(io.NewSectionReader(f, 0, math.MaxInt64)).Decode(v)
}

// runJob works for the time that the job's argument gives. The job's other nodes wait until they are stopped.
func (s *simSlice) runJob(l *v1.JobLaunch) error {
	length, err := time.ParseDuration(string(l.Script.Args[0]))
	if err != nil {
		return err
	}
	for l.Share > 0 || time.Since(s.started) < length {
		if _, err := s.step(max(pollInterval, length/10_000)); err != nil {
			return err
		}
		if sig := s.signal.Load(); sig != 0 {
			return s.finish(&slicechan.Done{Script: &slicechan.ScriptEnd{Signal: sig}})
		}
	}
	s.k.c.oracle.completed(s.execution)
	return s.finish(&slicechan.Done{Script: &slicechan.ScriptEnd{}})
}

// runBatch works for a number of seconds, and writes the attempt's ID to each output.
func (s *simSlice) runBatch(spec *slicechan.Spec) error {
	seconds, err := strconv.Atoi(spec.Params["seconds"])
	if err != nil {
		return err
	}
	for range seconds {
		if _, err := s.step(time.Second); err != nil {
			return err
		}
	}
	return s.finishWith(spec, s.spec.ID)
}

// finishWith writes one row to each output.
func (s *simSlice) finishWith(spec *slicechan.Spec, row string) error {
	done := &slicechan.Done{}
	for _, out := range spec.Outputs {
		if _, err := s.files[out.FD-slicechan.FirstFD].WriteString(row); err != nil {
			return err
		}
		done.Parts = append(done.Parts, slicechan.Part{Block: out.Block, Rows: 1, Bytes: int64(len(row)), Digest: inprocess.BlobDigest(row)})
	}
	s.k.c.oracle.completed(s.execution)
	return s.finish(done)
}

// counter is a stream that writes the numbers from 1, one in each checkpoint. Its state is the last number. Its output
// therefore has a gap or a repetition unless the state and the parts are committed together, exactly once.
type counter struct {
	*simSlice
	last     int
	order    checkpoint.Order
	requests uint64
}

func (s *counter) run() error {
	var start checkpoint.Start
	if err := s.read(slicechan.FileRequest{Start: true}, &start); err != nil {
		return err
	}
	for _, state := range start.Slices {
		if err := s.read(slicechan.FileRequest{Blob: &state.Segments[0]}, &s.last); err != nil {
			return err
		}
	}
	for n := start.N + 1; ; n++ {
		status := &slicechan.StreamUpdate{Status: &checkpoint.Status{Requested: n}}
		if err := s.update(status, func() bool { return s.order.Cut >= n || s.order.Finished }); err != nil {
			return err
		}
		if s.order.Finished {
			return s.finish(&slicechan.Done{})
		}
		if err := s.checkpoint(n); err != nil {
			return err
		}
	}
}

func (s *counter) checkpoint(n uint64) error {
	s.last++
	text := fmt.Sprintln(s.last)
	f, err := s.open(slicechan.FileRequest{})
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteString(text); err != nil {
		return err
	}
	blob := checkpoint.Blob{Digest: inprocess.BlobDigest(text), Size: int64(len(text))}
	report := &checkpoint.Report{
		N: n, SourcesStopped: s.order.Stop, Parts: []checkpoint.Part{{Block: "out", Blob: blob, Rows: 1}},
		SliceState: checkpoint.SliceState{Slice: s.spec.Slice, Blocks: []string{"in"}, Segments: []checkpoint.Blob{blob}},
	}
	update := &slicechan.StreamUpdate{Report: report, Files: []slicechan.BlobFile{{RequestID: s.requests, Blob: blob}}}
	return s.update(update, func() bool { return s.order.Committed >= n })
}

func (s *counter) noteOrder(m message) {
	if m.Order != nil {
		s.order = *m.Order
	}
}

// update sends u, and follows the leader's orders until done returns true.
func (s *counter) update(u *slicechan.StreamUpdate, done func() bool) error {
	if done() {
		return nil
	}
	return s.request(slicechan.Up{Update: u}, func(m message) bool {
		s.noteOrder(m)
		return done()
	})
}

func (s *counter) open(req slicechan.FileRequest) (*os.File, error) {
	s.requests++
	req.ID = s.requests
	var answer message
	err := s.request(slicechan.Up{FileRequest: &req}, func(m message) bool {
		s.noteOrder(m)
		if m.FileResponse != nil && m.FileResponse.ID == req.ID {
			answer = m
		}
		return answer.FileResponse != nil
	})
	if err == nil && answer.FileResponse.Fail != nil {
		err = fmt.Errorf("request a file: %s", answer.FileResponse.Fail.Message)
	}
	return answer.file, err
}

func (s *counter) read(req slicechan.FileRequest, v any) error {
	f, err := s.open(req)
	if err != nil {
		return err
	}
	defer f.Close()
	return readJSON(f, v)
}

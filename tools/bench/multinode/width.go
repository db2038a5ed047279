package multinode

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/tasknet"
	"github.com/runink/runink/tools/bench/measure"
)

const (
	widthPipeline = `@source("file://rows.csv", on_error=fail)

@step("aggregate", key=[k], n="count()", on_error=fail)

@sink("file://out.csv", on_error=fail)
`
	widthRows = "k\n1\n"
)

// measureWidth runs a real coordinator with many simulated workers, over real connections. Half of the tasks read a
// source, and most of the others partition their outputs. The workers run in this process, so the measured CPU time
// includes their end of each request.
func measureWidth(ctx context.Context, b *measure.Bench) error {
	workers, shares := measure.Pick(b, 1000, 10), measure.Pick(b, 46_000, 200)
	if err := os.WriteFile(filepath.Join(b.Dir, "rows.csv"), []byte(widthRows), 0o600); err != nil {
		return err
	}
	compiled, err := compile.Source(ctx, b.Dir, "width.dsl", []byte(widthPipeline))
	if err != nil {
		return err
	}
	if compiled.Diags.HasErrors() {
		return errors.New(compiled.Diags.Render())
	}
	w := &widthBench{}
	if w.ca, err = pki.NewSliceAuthority("bench", time.Now()); err != nil {
		return err
	}
	_, err = local.Run(ctx, compiled.Plans[0], b.Dir, nil, engine.Program{}, local.Options{Workers: 1, RunSlice: func(ctx context.Context, job engine.Job) (*engine.Outcome, error) {
		job.Inputs["rows"] = manyFiles(shares)
		return w.run(ctx, job, workers)
	}})
	for _, n := range w.networks {
		err = errors.Join(err, n.Close())
	}
	if err != nil {
		return err
	}
	b.Add(measure.Result{
		Name: "scale/width", Value: w.cpu.Seconds() * 1000 / float64(w.tasks), Unit: "ms",
		Note: fmt.Sprintf("CPU time for each of %d tasks on %d simulated workers: the coordinator and both ends of every request", w.tasks, workers),
	})
	return nil
}

type widthBench struct {
	ca       *pki.Authority
	networks []tasks.Network
	cpu      time.Duration
	tasks    int
}

// widthPeer returns the coordinator for 0, and otherwise a worker. Each has a loopback address of its own.
func widthPeer(i int) tasks.Peer {
	return tasks.Peer{Slice: fmt.Sprint("slice-", i), Epoch: 1, Address: fmt.Sprintf("127.77.%d.%d:17464", i/250, i%250+1)}
}

func (w *widthBench) listen(ctx context.Context, self tasks.Peer, server tasks.Client) error {
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	cert, err1 := w.ca.IssueSlice(pki.SliceID{Run: "bench", Slice: self.Slice, Epoch: 1}, key.Public(), time.Now(), time.Hour)
	der, err2 := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	id := slicechan.TLS{Cert: string(pki.EncodeCerts(cert)), Key: string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})), CA: string(pki.EncodeCerts(w.ca.Cert()))}
	n, err := tasknet.Listen(ctx, tasks.Endpoint{Run: "bench", Self: self, Coordinator: widthPeer(0), TLS: id, PingAfter: time.Minute}, server)
	if err == nil {
		w.networks = append(w.networks, n)
	}
	return err
}

func (w *widthBench) run(ctx context.Context, job engine.Job, workers int) (_ *engine.Outcome, err error) {
	own, err := tasks.NewWorker(ctx, tasks.WorkerConfig{Job: job, Self: widthPeer(0), Coordinator: widthPeer(0), Dial: func(p tasks.Peer) tasks.Client { return w.networks[0].Dial(p) }})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, own.Close()) }()
	description, err := own.Describe(ctx) // The coordinator refuses workers with another protocol.
	description.Slots = 4
	err = errors.Join(err, w.listen(ctx, widthPeer(0), own))
	var list []tasks.Peer
	for i := 1; i <= workers && err == nil; i++ {
		list, err = append(list, widthPeer(i)), w.listen(ctx, widthPeer(i), simulatedWorker{description: description})
	}
	if err != nil {
		return nil, err
	}
	before := processCPU()
	c, err := tasks.NewCoordinator(ctx, tasks.Config{}, own)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	c.SetWorkers(list)
	out, err := c.Run(ctx)
	w.cpu = processCPU() - before
	for _, stage := range c.Report().Stages {
		w.tasks += stage.Tasks
	}
	return out, err
}

func processCPU() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for an invalid argument
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// manyFiles is a source with this many files, each of which claims to be as large as a task.
type manyFiles int

func (n manyFiles) Splits(context.Context) (splits []files.Split, _ error) {
	for i := range int(n) {
		splits = append(splits, files.Split{Index: i, Name: fmt.Sprintf("events/part-%06d.csv", i), Size: slicechan.DefaultTaskBytes, Seekable: true})
	}
	return splits, nil
}

func (manyFiles) Open(context.Context, files.Split, int64) (files.Reader, error) {
	return constantFile{io.NopCloser(strings.NewReader(widthRows))}, nil
}

type constantFile struct{ io.ReadCloser }

func (constantFile) Verify() error { return nil }

// simulatedWorker finishes every task at once. It reports large outputs, but they are empty when they are fetched.
type simulatedWorker struct {
	tasks.Client
	description tasks.Description
}

func (w simulatedWorker) Describe(context.Context) (tasks.Description, error) {
	return w.description, nil
}

func (simulatedWorker) Run(_ context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
	started()
	const aggregate, rows, size = 1, 100_000, 8 << 20
	res := &tasks.Response{Result: &engine.TaskResult{Blocks: []engine.BlockResult{{In: rows, Out: rows, Busy: time.Second}, {Block: aggregate, In: rows, Busy: time.Second}}}}
	channel := engine.ChannelState.Of(aggregate)
	if req.Task.Kind == engine.TaskMerge {
		channel = engine.ChannelMerged.Of(aggregate)
	}
	if req.Task.Channel.Kind() != engine.ChannelMerged {
		res.Bytes, res.Result.Sizes = map[int]int64{int(channel): size}, map[engine.Channel]shuffle.Size{channel: {Rows: rows, Bytes: size}}
	}
	return res, nil
}

func (simulatedWorker) Fetch(_ context.Context, ids []shuffle.ID, _ int) (io.ReadCloser, error) {
	noBlocks := []byte{0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff}
	return io.NopCloser(bytes.NewReader(bytes.Repeat(noBlocks, len(ids)))), nil
}

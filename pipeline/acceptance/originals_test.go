package acceptance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
	"github.com/runink/runink/tools/testenv"
)

// The first file has most of the rows, and there are more files than a slice keeps open.
const (
	originalFiles = 70
	originalRows  = 40_000
)

func writeOriginals(t *testing.T, format string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	var rows strings.Builder
	rows.WriteString("file,n,text\n")
	for n := range originalRows {
		fmt.Fprintf(&rows, "%d,%d,%s\n", max(0, (n-originalRows)/10+originalFiles-1), n, strings.Repeat("wide", 50))
	}
	write(t, dir, "rows.csv", rows.String())
	got := run(t, dir, `@source("file://rows.csv", on_error=fail)

@sink("file://in/{file}.`+format+`", name="files", on_error=fail)
`)
	if got.err != nil {
		t.Fatal(got.err)
	}
	return dir
}

// originalsPipeline returns a pipeline that rejects each row whose n is a multiple of interval. Later steps reject
// the two preceding rows. If separateSlices is set, the steps run in three slices downstream of the source's slice.
func originalsPipeline(interval int, separateSlices bool) string {
	dsl := strings.ReplaceAll(`@source("file://in/*.parquet", name="rows")

@step("select", fields=["n"])

@step("derive", name="first", a="1 % (n % EVERY)")@1

@step("filter", where="n >= 0")@2

@step("derive", name="second", b="1 % ((n + 1) % EVERY)")@2

@step("derive", name="third", c="1 % ((n + 2) % EVERY)")@3

@sink("file://out.jsonl")

@dlq("file://bad.jsonl")
`, "EVERY", fmt.Sprint(interval))
	for n := range 3 {
		demand := ""
		if separateSlices {
			demand = fmt.Sprintf(" @requires(cpu=0.%d)", n+2)
		}
		dsl = strings.ReplaceAll(dsl, fmt.Sprint("@", n+1), demand)
	}
	return dsl
}

// A Parquet source sends original records to other slices only on request, but the dead letters of those slices
// still contain them.
func TestOriginalsInOtherSlices(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeOriginals(t, "parquet")
	for _, interval := range []int{7, 9_973} {
		singleSlice := run(t, dir, originalsPipeline(interval, false))
		if singleSlice.err != nil {
			t.Fatal(singleSlice.err)
		}
		want := withoutPositions(singleSlice.deadLetters)
		if len(want) < 3*(originalRows/interval) || !strings.Contains(want[0], "widewide") {
			t.Fatalf("got %d dead letters, starting with %s; want at least %d, with original records", len(want), want[0], 3*(originalRows/interval))
		}
		multiSlice := run(t, dir, originalsPipeline(interval, true))
		if multiSlice.err != nil || !slices.Equal(multiSlice.rows, singleSlice.rows) || !slices.Equal(withoutPositions(multiSlice.deadLetters), want) {
			t.Errorf("the multi-slice run (%d rows, %d dead letters, error %v) differs from the single-slice run", len(multiSlice.rows), len(multiSlice.deadLetters), multiSlice.err)
		}
		for name, connect := range map[string]connectEdge{"link": linkEdge, "one way": oneWayEdge} {
			t.Run(fmt.Sprint(name, "/", interval), func(t *testing.T) {
				deadLetters, sent, err := runSlices(t, dir, connect, &files.FileSource{Path: filepath.Join(dir, "in/*.parquet"), Dir: dir})
				if err != nil || !slices.Equal(withoutPositions(deadLetters), want) {
					t.Fatalf("got %d dead letters, want the same %d as the single-slice run (error: %v)", len(deadLetters), len(want), err)
				}
				// On each of the three edges, a row has at most three numbers and its offset.
				if cheap := sent < originalRows*3*32; cheap != (interval > 7 && name != "one way") {
					t.Errorf("the edges carried %d bytes; want under %d exactly when originals are fetched on request", sent, originalRows*3*32)
				}
			})
		}
		t.Run(fmt.Sprint("object store/", interval), func(t *testing.T) {
			deadLetters, _, err := runSlices(t, dir, linkEdge, rangeSource{&files.FileSource{Path: filepath.Join(dir, "in/*.parquet"), Dir: dir}})
			if err != nil || !slices.Equal(withoutPositions(deadLetters), want) {
				t.Fatalf("got %d dead letters, want the same %d as the single-slice run (error: %v)", len(deadLetters), len(want), err)
			}
		})
	}
}

func TestOriginalsOfOtherFormats(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, format := range []string{"avro", "arrow", "arrows"} {
		dir := writeOriginals(t, format)
		for _, interval := range []int{7, 9_973} {
			t.Run(fmt.Sprint(format, "/", interval), func(t *testing.T) {
				singleSlice := run(t, dir, strings.Replace(originalsPipeline(interval, false), "parquet", format, 1))
				if singleSlice.err != nil || len(singleSlice.deadLetters) < 3*(originalRows/interval) {
					t.Fatalf("got %d dead letters, %v; want at least %d", len(singleSlice.deadLetters), singleSlice.err, 3*(originalRows/interval))
				}
				write(t, dir, "p.dsl", strings.Replace(originalsPipeline(interval, true), "parquet", format, 1))
				deadLetters, sent, err := runSlices(t, dir, linkEdge, &files.FileSource{Path: filepath.Join(dir, "in/*."+format), Dir: dir})
				if err != nil || !slices.Equal(withoutPositions(deadLetters), withoutPositions(singleSlice.deadLetters)) {
					t.Errorf("got %d dead letters, want the same %d as the single-slice run (error: %v)", len(deadLetters), len(singleSlice.deadLetters), err)
				}
				if interval > 7 && sent > originalRows*3*32 {
					t.Errorf("the edges carried %d bytes, want at most %d", sent, originalRows*3*32)
				}
			})
		}
	}
}

// If a file has changed since it was read, looking up an original record fails the run.
func TestOriginalOfAChangedFile(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeOriginals(t, "parquet")
	if got := run(t, dir, originalsPipeline(7, true)); got.err != nil {
		t.Fatal(got.err)
	}
	touchAtTheEnd := func(t *testing.T, _ int, producer string) (exchange.Sender, exchange.Receiver) {
		pipe := exchange.NewPipe()
		if producer != "select" {
			return pipe, pipe
		}
		return &delayingProducer{Pipe: pipe, beforeLastSend: func() {
			if err := os.Chtimes(filepath.Join(dir, "in/9.parquet"), time.Time{}, time.Unix(1, 0)); err != nil {
				t.Error(err)
			}
		}}, pipe
	}
	_, _, err := runSlices(t, dir, touchAtTheEnd, &files.FileSource{Path: filepath.Join(dir, "in/*.parquet"), Dir: dir})
	if errs.KindOf(err) != errs.Conflict || !strings.Contains(err.Error(), "9.parquet changed while it was being read") {
		t.Errorf("error = %v, want a Conflict because 9.parquet changed", err)
	}
}

// delayingProducer holds back the last data frame until the source has closed its files. It then calls
// beforeLastSend and sends the frame.
type delayingProducer struct {
	exchange.Pipe
	beforeLastSend func()
	held           []byte
}

func (p *delayingProducer) Send(ctx context.Context, f []byte) error {
	h, err := frame.ParseHeader(f)
	if err != nil {
		return err
	}
	switch h.Kind {
	case frame.Data:
		f, p.held = p.held, f
		if f == nil {
			return nil
		}
	case frame.Last:
		p.beforeLastSend()
		if err := p.Pipe.Send(ctx, p.held); err != nil {
			return err
		}
	}
	return p.Pipe.Send(ctx, f)
}

// withoutPositions sorts dead letters and removes their file and offset, because only the source's slice knows the file
// names.
func withoutPositions(letters []string) []string {
	out := make([]string, len(letters))
	for i, l := range letters {
		out[i] = l[:strings.Index(l, `"source"`)] + l[strings.Index(l, `"error"`):]
	}
	slices.Sort(out)
	return out
}

// rangeSource serves byte ranges of files, as an object store does.
type rangeSource struct{ *files.FileSource }

func (rangeSource) Range(_ context.Context, split files.Split, from, length int64) (io.ReadCloser, error) {
	b, err := os.ReadFile(split.Name)
	if err != nil {
		return nil, err
	}
	return io.NopCloser(bytes.NewReader(b[from : from+length])), nil
}

type connectEdge func(t *testing.T, id int, producer string) (exchange.Sender, exchange.Receiver)

func linkEdge(t *testing.T, id int, _ string) (exchange.Sender, exchange.Receiver) {
	producer, consumer := edge.NewLink(edge.Options{Pack: true}), edge.NewLink(edge.Options{})
	s, r := producer.Sender(id), consumer.Receiver(id, 64<<10)
	a, b := net.Pipe()
	var wg sync.WaitGroup
	for link, c := range map[*edge.Link]net.Conn{producer: a, consumer: b} {
		wg.Go(func() {
			if err := link.Run(t.Context(), c); err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(wg.Wait)
	return s, r
}

// oneWayEdge returns an edge that cannot send messages back.
func oneWayEdge(t *testing.T, id int, producer string) (exchange.Sender, exchange.Receiver) {
	t.Helper()
	s, r := linkEdge(t, id, producer)
	return struct{ exchange.Sender }{s}, struct{ exchange.Receiver }{r}
}

// countingReceiver counts the bytes received on an edge, and forwards the messages that are sent back.
type countingReceiver struct {
	exchange.Receiver
	bytes *atomic.Int64
}

func (c countingReceiver) Recv(ctx context.Context) ([]byte, error) {
	f, err := c.Receiver.Recv(ctx)
	c.bytes.Add(int64(len(f)))
	return f, err
}

func (c countingReceiver) SendBack(ctx context.Context, m frame.Back) error {
	if t, ok := c.Receiver.(interface {
		SendBack(context.Context, frame.Back) error
	}); ok {
		return t.SendBack(ctx, m)
	}
	return errors.ErrUnsupported
}

// runSlices runs the slices of p.dsl concurrently. It returns their dead letters, the number of bytes sent on their
// edges, and the first error.
func runSlices(t *testing.T, dir string, connect connectEdge, source files.Source) (deadLetters []string, sent int64, err error) {
	t.Helper()
	compiled, err := compile.Compile(t.Context(), filepath.Join(dir, "p.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	p := compiled.Plans[0]
	if len(p.Slices) != 4 {
		t.Fatalf("the plan has %d slices, want 4", len(p.Slices))
	}
	var edgeBytes atomic.Int64
	send, receive := map[int]exchange.Sender{}, map[int]exchange.Receiver{}
	for _, e := range p.Edges {
		if e.Remote {
			from := p.Slices[slices.IndexFunc(p.Slices, func(s plan.Slice) bool { return slices.Contains(s.Blocks, e.From) })]
			s, r := connect(t, e.ID, from.Name)
			send[e.ID], receive[e.ID] = s, countingReceiver{r, &edgeBytes}
		}
	}
	ctx, fail := context.WithCancelCause(t.Context())
	defer fail(nil)
	letters := make([]strings.Builder, len(p.Slices))
	var wg sync.WaitGroup
	for i, s := range p.Slices {
		env, err := engine.NewEnv(p, nil, sdk.NewContext(ctx, nil, nil, nil))
		if err != nil {
			t.Fatal(err)
		}
		outputs := map[string]io.Writer{}
		for _, b := range p.Blocks {
			outputs[b.Name] = io.Discard
			if b.Kind == plan.KindDLQ {
				outputs[b.Name] = &letters[i]
			}
		}
		r, err := engine.New(engine.Job{
			Plan: p, Slice: s.Name, Run: "r", Epoch: 1, Program: stock.Program(), Env: env, Workers: 3, Scratch: scratch.Dir(t.TempDir()),
			Inputs: map[string]files.Source{"rows": source}, Outputs: outputs, Send: send, Receive: receive,
		})
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			if _, err := r.Run(ctx); err != nil {
				fail(err)
			}
		})
	}
	wg.Wait()
	for i := range letters {
		deadLetters = slices.AppendSeq(deadLetters, strings.FieldsFuncSeq(letters[i].String(), func(r rune) bool { return r == '\n' }))
	}
	return deadLetters, edgeBytes.Load(), context.Cause(ctx)
}

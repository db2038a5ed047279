// Package runtime implements the main function of a bundle's binary. The binary can run some slices of its plan inside
// a sandbox, run the entire plan locally, or run the plan's Examples.
//
// In a slice, the first message on file descriptor 3 (see package slicechan) contains the complete configuration.
// The runtime opens the files and edges that this message lists, runs the engine, reports progress at most four
// times per second, and finishes by sending Done or Fail. If the agent restarts, the runtime resends all
// unacknowledged messages. It exits with status 0 only after Done has been acknowledged.
//
// In a slice, the runtime opens no file by name except its plan, and handles no signals: a slice is stopped through
// its channel or killed. It uses the network only for the edges in its spec and for the tasks of its run, and starts no processes other than
// connectors and external steps. Any work before the first row delays every slice of every run. The startup time is therefore
// benchmarked (docs/reference/benchmarks.md), and anything that only some slices need is initialized lazily.
package runtime

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks"
)

// Bundle holds the components that a binary was built with.
type Bundle struct {
	// Plan is the content of plan.json. It is nil for the built-in engine, which reads the file given by the -plan
	// flag or the RUNINK_PLAN environment variable. If neither is set, the built-in engine looks for plan.json in
	// the binary's directory and then in its parent.
	Plan []byte
	// Program holds the formats and the Go steps.
	Program engine.Program
	// Links connects processes on different nodes. It is nil if the plan cannot need it.
	Links edge.Network
	// Tasks connects a coordinator and its workers. It is nil if the plan cannot have them.
	Tasks tasks.Listen
	// Models creates the session for @llm steps. It is nil if the plan cannot have such steps.
	Models func(llm.Setup) llm.Session
}

// Exit statuses.
const (
	exitOK    = 0
	exitFail  = 1
	exitUsage = 2
)

// PlanEnv is the environment variable that holds the path of the plan for the built-in engine.
const PlanEnv = "RUNINK_PLAN"

const usage = `usage:
  slice                                      run the slice that descriptor 3 describes
  local [-dir DIR] [-shown DIR] [-param NAME=VALUE]... [-input SOURCE=FILE]...
                                             run the entire plan locally
  examples                                   run the examples given on standard input (JSON)
  plan                                       print the plan
With no arguments, the command is slice if descriptor 3 is a slice channel.
`

// Main is the main function of a bundle's binary. It returns the exit status.
func Main(b Bundle) int {
	if err := fault.ArmFromEnv(); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		return exitUsage
	}
	args := os.Args[1:]
	if len(args) == 0 && isChannel(slicechan.FD) {
		args = []string{"slice"}
	}
	if len(args) == 0 {
		fmt.Fprint(os.Stderr, usage)
		return exitUsage
	}
	ctx := context.Background()
	if args[0] != "slice" {
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
		defer stop()
	}
	err := b.command(ctx, args[0], args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return exitUsage
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		if h := errs.HintOf(err); h != "" {
			fmt.Fprintln(os.Stderr, "hint:", h)
		}
		return exitFail
	}
	return exitOK
}

// keyValueFlag returns a flag handler that stores name=value arguments in m.
func keyValueFlag(m map[string]string) func(string) error {
	return func(s string) error {
		k, v, ok := strings.Cut(s, "=")
		if !ok {
			return errors.New("expected name=value")
		}
		m[k] = v
		return nil
	}
}

func (b Bundle) command(ctx context.Context, name string, args []string) error {
	fs := flag.NewFlagSet(name, flag.ContinueOnError)
	planFile := fs.String("plan", os.Getenv(PlanEnv), "path of plan.json, for the built-in engine")
	dir := fs.String("dir", ".", "directory that file:// URIs are relative to")
	secrets := fs.Int("secrets", -1, "descriptor to read secrets from, as a JSON object that maps paths to base64 values")
	stdout := fs.Uint("stdout", 1, "descriptor to use for sinks that write to standard output")
	resultsFD := fs.Uint("results", 1, "descriptor to write the result to")
	runningFD := fs.Int("running", -1, "descriptor of an empty file in which to record the running Go steps")
	workers := fs.Int("workers", 0, "number of workers per slice; 0 means one per CPU")
	params, inputs := map[string]string{}, map[string]string{}
	shown := fs.String("shown", "", "name to show for the directory of the .dsl file in messages")
	warned := map[string][]string{}
	fs.Func("warned", "SOURCE=TEXT: a note that was already printed as a warning", func(arg string) error {
		source, text, _ := strings.Cut(arg, "=")
		warned[source] = append(warned[source], text)
		return nil
	})
	fs.Func("param", "a run parameter, name=value; may be repeated", keyValueFlag(params))
	fs.Func("input", "the file a source reads, source=file; may be repeated", keyValueFlag(inputs))
	var stream local.StreamOptions
	fs.StringVar(&stream.State, "state", "", "checkpoint directory for followed sources")
	fs.Func("drop-state", "discard the saved state of this block; may be repeated", func(block string) error {
		stream.Dropped = append(stream.Dropped, block)
		return nil
	})
	fs.BoolVar(&stream.Reread, "reread", false, "ignore existing checkpoints and start from the beginning")
	fs.BoolVar(&stream.Accept, "accept", false, "continue despite a violated quality rule")
	fs.BoolVar(&stream.Drain, "drain", false, "close all windows when the run is stopped")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if name == "slice" {
		f, err := inherit(slicechan.FD, "slicechan")
		if err != nil {
			return err
		}
		log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
		load := func(slice string) (*plan.Plan, engine.Program, error) { return b.loadPart(*planFile, slice) }
		return Slice(ctx, Config{Load: load, Links: b.Links, Tasks: b.Tasks, Models: b.Models, Log: log}, slicechan.NewConn(f))
	}
	p, program, err := b.load(*planFile)
	if err != nil {
		return err
	}
	results, err := openResults(int(*resultsFD))
	if err != nil {
		return err
	}
	var steps *running.Recorder
	if *runningFD >= 0 {
		steps = running.NewRecorder(os.NewFile(uintptr(*runningFD), "running"))
	}
	switch name {
	case "local":
		if os.Getenv("GOGC") == "" {
			// Collect garbage less often. Streaming rows through a pipeline needs only a small live heap, so with
			// the default setting the garbage collector takes a sixth of the run time.
			debug.SetGCPercent(200)
		}
		values := map[string][]byte{}
		if *secrets >= 0 {
			if values, err = readSecrets(os.NewFile(uintptr(*secrets), "secrets")); err != nil {
				return err
			}
		}
		stream.Compiled = p
		p = p.WithBaseDir(*shown)
		delivered, err := deliverSecrets(p, values)
		if err != nil {
			return err
		}
		if p.Stream != nil { // A signal makes a streaming run take a final checkpoint instead of cancelling it.
			stream.Stop, ctx = ctx.Done(), context.WithoutCancel(ctx)
		}
		scope, err := filepath.Abs(*dir)
		if err != nil {
			return err
		}
		connectors := &connect.Connectors{Plan: p, Params: params, Scope: scope, Secrets: delivered.values, Log: os.Stderr}
		models := b.localModels(delivered.values, stream.State)
		res, err := local.Run(ctx, p, *dir, params, program, local.Options{
			Connectors: connectors, Models: models, Stream: stream,
			Running: steps, Secrets: delivered.values, SecretFiles: delivered.files,
			Workers: *workers, Inputs: inputs, Log: slog.New(slog.NewTextHandler(os.Stderr, nil)),
			Note: local.NoteTo(os.Stderr), ShownWarnings: warned, Stdout: os.NewFile(uintptr(*stdout), "stdout"),
		})
		if err = errors.Join(err, models.Close(), connectors.Close(), delivered.remove()); err != nil {
			if qualityErr, ok := errors.AsType[*local.QualityError](err); ok {
				return errors.Join(err, json.NewEncoder(results).Encode(qualityErr.Result))
			}
			return errors.Join(err, json.NewEncoder(results).Encode(nil))
		}
		return json.NewEncoder(results).Encode(res)
	case "examples":
		var list []local.Example
		if err := json.NewDecoder(os.Stdin).Decode(&list); err != nil {
			return errs.E(errs.Invalid, "read examples", "%w", err)
		}
		recorder, res, models := steps.Worker(), []local.ExampleResult{}, b.localModels(nil, "")
		for n := 0; len(list) > 0; list = list[n:] {
			if n = slices.IndexFunc(list, func(x local.Example) bool { return x.Block != list[0].Block }); n < 0 {
				n = len(list)
			}
			recorder.Enter(list[0].Block)
			stepResults, err := local.RunExamples(ctx, p, *dir, params, program, models, list[:n])
			if err != nil {
				return errors.Join(err, models.Close(), json.NewEncoder(results).Encode(nil))
			}
			res = append(res, stepResults...)
		}
		return errors.Join(models.Close(), json.NewEncoder(results).Encode(res))
	case "plan":
		return json.NewEncoder(results).Encode(p)
	}
	fmt.Fprint(os.Stderr, usage)
	return errs.E(errs.Invalid, "run", "unknown command %q", name)
}

// load reads and validates the entire plan.
func (b Bundle) load(file string) (*plan.Plan, engine.Program, error) {
	const op = "read plan"
	raw := b.Plan
	if raw == nil {
		var err error
		if raw, err = readPlan(file); err != nil {
			return nil, b.Program, err
		}
	}
	p := &plan.Plan{}
	if err := json.Unmarshal(raw, p); err != nil {
		return nil, b.Program, errs.E(errs.Corrupt, op, "%w", err)
	}
	if err := p.Validate(); err != nil {
		return nil, b.Program, errs.E(errs.Invalid, op, "%w", err)
	}
	p.Index()
	return p, b.Program, nil
}

// loadPart is like load, but reads only the part of the plan that one slice needs, from the parts file that the node
// generated. For a plan with hundreds of slices, reading the entire plan would take most of a slice's run time.
// loadPart falls back to the entire plan if there is no parts file or if file is set.
func (b Bundle) loadPart(file, slice string) (*plan.Plan, engine.Program, error) {
	if file != "" {
		return b.load(file)
	}
	if slice == "" {
		return b.loadFromBundle()
	}
	name := filepath.Join(filepath.Dir(os.Args[0]), "..", plan.PartsFile)
	f, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return b.loadFromBundle()
	}
	if err != nil {
		return nil, b.Program, errs.E(errs.Unavailable, "read plan", "%w", err)
	}
	p, err := plan.ReadPart(f, slice)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, b.Program, errs.E(errs.Corrupt, "read plan", "%s: %w", name, err).WithHint("the node generates this file from the bundle; make the node fetch the bundle again")
	}
	if p == nil {
		return b.loadFromBundle()
	}
	p.Index()
	return p, b.Program, nil
}

// loadFromBundle is like load, but prefers the bundle's plan.json to the embedded plan, which lacks the catalog's PII
// marks. See plan.ProgramReadsMarks.
func (b Bundle) loadFromBundle() (*plan.Plan, engine.Program, error) {
	name := filepath.Join(filepath.Dir(os.Args[0]), "..", "plan.json")
	if _, err := os.Stat(name); b.Plan == nil || errors.Is(err, os.ErrNotExist) {
		return b.load("")
	}
	b.Plan = nil
	return b.load(name)
}

// openResults returns the file to write a command's result to. If that is standard output, it redirects descriptor 1
// to standard error, so that anything that steps print cannot corrupt the result.
func openResults(fd int) (*os.File, error) {
	const op = "open results"
	dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err == nil && fd == 1 {
		err = unix.Dup3(2, 1, 0)
	}
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	return os.NewFile(uintptr(dup), "results"), nil
}

func readPlan(file string) ([]byte, error) {
	const op = "read plan"
	names := []string{file}
	if file == "" {
		dir := filepath.Dir(os.Args[0])
		names = []string{filepath.Join(dir, "plan.json"), filepath.Join(dir, "..", "plan.json")}
	}
	var readErr error
	for _, n := range names {
		raw, err := os.ReadFile(n)
		if err == nil {
			return raw, nil
		}
		readErr = errors.Join(readErr, err)
	}
	return nil, errs.E(errs.NotFound, op, "%w", readErr).WithHint("specify the plan with -plan or %s", PlanEnv)
}

// isChannel reports whether fd is a SOCK_SEQPACKET socket.
func isChannel(fd int) bool {
	typ, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE)
	return err == nil && typ == unix.SOCK_SEQPACKET
}

// inherit wraps an inherited socket in an os.File. It makes the socket non-blocking, so that reads and writes can be
// interrupted, and close-on-exec, so that child processes do not inherit it.
func inherit(fd int, name string) (*os.File, error) {
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errs.E(errs.Invalid, "open descriptor", "%s: descriptor %d: %w", name, fd, err)
	}
	return inheritFile(fd, name)
}

// inheritFile is like inherit for a regular file, which does not need to be non-blocking.
func inheritFile(fd int, name string) (*os.File, error) {
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFD, unix.FD_CLOEXEC); err != nil {
		return nil, errs.E(errs.Invalid, "open descriptor", "%s: descriptor %d: %w", name, fd, err)
	}
	f := os.NewFile(uintptr(fd), name)
	if f == nil {
		return nil, errs.E(errs.Invalid, "open descriptor", "%s: invalid descriptor %d", name, fd)
	}
	return f, nil
}

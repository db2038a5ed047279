package paths

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/scripttest"
)

const (
	pipelineFile   = "pipeline.dsl"
	deadLetterFile = "rejected.jsonl"
	// runTimeout turns a run that hangs into a failure of its case.
	runTimeout = 5 * time.Minute
)

func sourceBlock(name, arguments string) string {
	return fmt.Sprintf("@source(%s, name=%q)", arguments, name)
}

func sqlBlock(name, query string) string {
	return fmt.Sprintf("@step(\"sql\", name=%q)\n\"\"\"\n%s\n\"\"\"", name, query)
}

func fileSink(name string) string { return `@sink("file://` + name + `")` }

func pipeline(blocks ...string) string {
	return fmt.Sprintf("Scenario: paths\n\n%s\n\n@dlq(\"file://%s\")\n", strings.Join(blocks, "\n\n"), deadLetterFile)
}

// run runs a pipeline in this process.
func (e *env) run(dsl string, options local.Options) error {
	return e.compileAndRun(dsl, options, func(ctx context.Context) (*compile.Result, error) {
		return compile.Source(ctx, e.dir, pipelineFile, []byte(dsl))
	})
}

func (e *env) runBlocks(blocks ...string) error { return e.run(pipeline(blocks...), local.Options{}) }

func (e *env) compileAndRun(text string, options local.Options, compileText func(context.Context) (*compile.Result, error)) error {
	return e.observe(text, func(ctx context.Context) (err error) {
		prefetcher := &connect.Prefetcher{}
		defer func() { err = errors.Join(err, prefetcher.Close()) }()
		compiled, err := compileText(prefetcher.Attach(ctx))
		if err != nil {
			return err
		}
		if compiled.Diags.HasErrors() {
			return errors.New(compiled.Diags.Render())
		}
		e.warnings, e.plan = compiled.Diags.Render(), compiled.Plans[0]
		connectors := &connect.Connectors{Plan: compiled.Plans[0], Log: io.Discard, Prefetcher: prefetcher}
		options.Connectors = connectors
		options.Workers = 1
		options.Log = slog.New(slog.DiscardHandler)
		_, err = local.Run(ctx, compiled.Plans[0], e.dir, nil, stock.Program(), options)
		return errors.Join(err, connectors.Close())
	})
}

// runInMode runs a pipeline that has no connectors.
func (e *env) runInMode(dsl string, mode scripttest.Mode) error {
	return e.observe(dsl, func(ctx context.Context) error {
		_, err := scripttest.Run(ctx, e.dir, dsl, mode)
		return err
	})
}

// runWithCommand runs a pipeline that has Go steps.
func (e *env) runWithCommand(dsl string) error {
	if err := e.writeFile(pipelineFile, dsl); err != nil {
		return err
	}
	return e.observe(dsl, func(ctx context.Context) error {
		_, err := e.command(ctx, "run", "--local", pipelineFile)
		return err
	})
}

func (e *env) command(ctx context.Context, args ...string) (string, error) {
	e.build("runink")
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "runink", args...)
	cmd.Dir = e.dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(out), nil
}

// observe returns a fault unless a run succeeds without rejecting a row.
func (e *env) observe(dsl string, run func(context.Context) error) error {
	e.pipelines = append(e.pipelines, dsl)
	ctx, cancel := context.WithTimeout(e.t.Context(), runTimeout)
	defer cancel()
	if err := run(ctx); err != nil {
		if _, diagnostic, ok := strings.Cut(err.Error(), "error["); ok {
			return faultf(refused, "error[%s", firstLine(diagnostic))
		}
		return faultf(failed, "%w", err)
	}
	letters, err := os.ReadFile(e.path(deadLetterFile))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if len(letters) > 0 {
		return faultf(rejected, "%s", firstLine(string(letters)))
	}
	return nil
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

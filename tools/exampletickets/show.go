package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// show types the example's commands and prints them with their output.
type show struct {
	example, runink string
	tickets         string // a file or a URI; empty: the example's own
	out             io.Writer

	ctx context.Context
	dir string   // a copy of the example
	env []string // of the commands
	err error    // the first; no command is typed after it
}

func (s *show) run(ctx context.Context) (err error) {
	if s.runink, err = filepath.Abs(s.runink); err != nil {
		return err
	}
	if s.dir, err = os.MkdirTemp("", "tickets-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(s.dir)) }()
	if err := os.CopyFS(s.dir, os.DirFS(s.example)); err != nil {
		return err
	}
	if err := s.takeTickets(); err != nil {
		return err
	}
	// The user's own clusters and providers stay out of it.
	s.ctx, s.env = ctx, slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "RUNINK_") })
	return withModel(s.example, "127.0.0.1:0", func(url string) error {
		s.env = append(s.env, urlVariable+"="+url, "RUNINK_LLM_CACHE="+filepath.Join(s.dir, "cache"))
		s.say("A small model was trained on data/training.csv. It answers at " + url + ".")
		s.typed("test", "tickets.dsl")
		s.typed("llm", "eval", "tickets.dsl", "--rows", "data/held-out.csv")
		return s.withCluster(func() { s.onCluster(url) })
	})
}

func (s *show) onCluster(url string) {
	s.typed("herd", "put", "support")
	s.typed("llm", "provider", "put", "local", "--herd", "support", "--url", url)
	if s.fromS3() {
		s.allowS3()
	}
	s.typed("run", "tickets.dsl", "--wait", "--id-file", "id")
	id, err := os.ReadFile(filepath.Join(s.dir, "id"))
	if s.err == nil {
		s.err = err
	}
	run := strings.TrimSpace(string(id))
	s.say("Each model-labelled topic is an annotation, with its model, prompt and confidence.")
	s.typed("annotations", "--herd", "support", "--run", run)
	s.say("The tickets that the model is unsure about wait for a person.")
	s.typed("artifact", "get", run+"/review")
	s.say("Most tickets of the next batch are in a language that the model does not know. The quality rule stops the run.")
	s.fails("unsure", "run", "tickets.dsl", "--wait", "--input", "tickets=data/bad-batch.csv")
	s.say("The catalog has the result of the good run, and lineage says where it came from.")
	s.typed("catalog", "search", "model-labelled")
	s.typed("lineage", run)
}

func (s *show) say(text string) {
	if s.err == nil {
		fmt.Fprintf(s.out, "\n# %s\n", text)
	}
}

func (s *show) command(args []string) *exec.Cmd {
	fmt.Fprintf(s.out, "\n$ runink %s\n", strings.Join(args, " "))
	return s.unprinted(args)
}

func (s *show) unprinted(args []string) *exec.Cmd {
	cmd := exec.CommandContext(s.ctx, s.runink, args...)
	cmd.Dir, cmd.Env = s.dir, s.env
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd
}

func (s *show) typed(args ...string) { s.fails("", args...) }

// fails types a command that must fail and print a word. Without a word it must succeed.
func (s *show) fails(word string, args ...string) {
	if s.err != nil {
		return
	}
	cmd, said := s.command(args), &strings.Builder{}
	cmd.Stdout = io.MultiWriter(s.out, said)
	cmd.Stderr = cmd.Stdout
	switch err := cmd.Run(); {
	case word == "" && err != nil:
		s.err = fmt.Errorf("runink %s: %w", args[0], err)
	case word != "" && (err == nil || !strings.Contains(said.String(), word)):
		s.err = fmt.Errorf("runink %s did not fail because of %q", args[0], word)
	}
}

// withCluster has `runink dev` up while use runs.
func (s *show) withCluster(use func()) error {
	if s.err != nil {
		return s.err
	}
	cmd, problems := s.command([]string{"dev"}), &strings.Builder{}
	cmd.Stderr = problems
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	up := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if config, ok := strings.CutPrefix(strings.TrimSpace(lines.Text()), "export "); ok && !up {
			up, s.env = true, append(s.env, config)
			fmt.Fprintln(s.out, "A cluster of one node is up.")
			use()
			err = cmd.Cancel()
		}
	}
	if err = errors.Join(err, cmd.Wait()); err != nil || !up {
		return errors.Join(s.err, err, fmt.Errorf("runink dev ended early:\n%s", problems))
	}
	return s.err
}

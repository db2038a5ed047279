// Dev is `make dev`. It runs `runink dev` with the example of a checkout, in a folder that is emptied first.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

type options struct {
	dir, keep, bin, engine, example, outputs string
	once                                     bool
	timeout                                  time.Duration
}

func main() {
	o, err := parse(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil {
		err = run(o)
	}
	fmt.Fprintln(os.Stderr, "dev:", err)
	os.Exit(1)
}

// run replaces this process, so it returns only with an error.
func run(o options) error {
	if _, err := os.Stat(o.bin); err != nil {
		return fmt.Errorf("%w; run `make build` first, or correct -bin", err)
	}
	if o.keep == "" {
		o.keep = filepath.Clean(o.dir)
		if kept(o.keep) {
			fmt.Fprintf(os.Stderr, "dev: %s holds a cluster that was started to be kept, so it is not emptied\n", o.keep)
		} else if err := empty(o.keep); err != nil {
			return fmt.Errorf("-dir: %w", err)
		}
	}
	args := []string{o.bin, "dev", "--keep=" + o.keep, "--engine=" + o.engine, "--timeout=" + o.timeout.String(), fmt.Sprint("--once=", o.once)}
	if o.example != "" {
		args = append(args, "--outputs="+o.outputs, o.example)
	}
	return syscall.Exec(o.bin, args, os.Environ())
}

// throwaway is the suffix of a file that lies beside each folder of -dir.
const throwaway = ".lock"

// kept reports whether dir holds a cluster that was not started by -dir. Release 70f593ee kept the cluster of that flag.
func kept(dir string) bool {
	_, cluster := os.Stat(filepath.Join(dir, "lock"))
	_, mark := os.Stat(dir + throwaway)
	return cluster == nil && mark != nil
}

// empty removes dir and marks it as throwaway, unless it holds the working directory or a cluster that is up.
func empty(dir string) error {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	wd, err := os.Getwd()
	if err != nil {
		return err
	}
	if strings.HasPrefix(wd+"/", strings.TrimSuffix(abs, "/")+"/") {
		return fmt.Errorf("%s would be emptied, and holds the working directory; name another folder", abs)
	}
	lock, err := os.Open(filepath.Join(abs, "lock"))
	if err == nil {
		defer lock.Close()
		err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	}
	switch {
	case errors.Is(err, syscall.EWOULDBLOCK):
		return fmt.Errorf("a cluster is up in %s; end it with Ctrl-C, or name another folder", dir)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return errors.Join(os.RemoveAll(abs), os.MkdirAll(abs, 0o755), os.WriteFile(abs+throwaway, nil, 0o644))
}

const usage = `usage: runink-dev [flags]

Runs a cluster of one node on this host, until Ctrl-C. Give the flags to make as in: make dev ARGS=-once
  runink-dev -once -outputs build/out
  runink-dev -example= -dir /tmp/dev
  runink-dev -keep /tmp/dev

`

// parse reads the flags. Help and mistakes go to out.
func parse(args []string, out io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("dev", flag.ContinueOnError)
	fs.SetOutput(out)
	fs.Usage = func() {
		fmt.Fprint(out, usage)
		fs.PrintDefaults()
	}
	fs.StringVar(&o.dir, "dir", "build/dev", "`folder` for state, logs and the operator's files; it is emptied at each start")
	fs.StringVar(&o.keep, "keep", "", "`folder` to use instead of -dir and not to empty: the cluster in it goes on")
	fs.StringVar(&o.bin, "bin", "bin/runink", "the runink `program`")
	fs.StringVar(&o.engine, "engine", "bin/runink-engine", "the stock `engine`, with engine-net beside it")
	fs.StringVar(&o.example, "example", "examples/flights/flights.dsl", "`pipeline` to run; empty: none")
	fs.StringVar(&o.outputs, "outputs", "", "`folder` that gets the outputs of the pipeline")
	fs.BoolVar(&o.once, "once", false, "end after the pipeline")
	fs.DurationVar(&o.timeout, "timeout", 5*time.Minute, "give up if the start and the pipeline take longer")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 {
		return o, fmt.Errorf("%q is no flag; -help lists the flags", fs.Arg(0))
	}
	return o, nil
}

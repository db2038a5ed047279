// Dev implements `make dev`. It empties a state directory and runs `runink dev` in it with an example from the
// checkout.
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
	dir, persistentDir, bin, engine, example, outputs string
	once                                              bool
	timeout                                           time.Duration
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

// run replaces the current process with `runink dev`. It returns only on error.
func run(o options) error {
	if _, err := os.Stat(o.bin); err != nil {
		return fmt.Errorf("%w; run `make build` first, or correct -bin", err)
	}
	if o.persistentDir == "" {
		o.persistentDir = filepath.Clean(o.dir)
		if isPersistent(o.persistentDir) {
			fmt.Fprintf(os.Stderr, "dev: not emptying %s because it contains a persistent cluster\n", o.persistentDir)
		} else if err := resetDir(o.persistentDir); err != nil {
			return fmt.Errorf("-dir: %w", err)
		}
	}
	args := []string{o.bin, "dev", "--keep=" + o.persistentDir, "--engine=" + o.engine, "--timeout=" + o.timeout.String(), fmt.Sprint("--once=", o.once)}
	if o.example != "" {
		args = append(args, "--outputs="+o.outputs, o.example)
	}
	return syscall.Exec(o.bin, args, os.Environ())
}

// throwawaySuffix is the suffix of the marker file that is created next to every directory used for -dir.
const throwawaySuffix = ".lock"

// isPersistent reports whether dir contains a cluster and has no throwaway marker. Somebody may still need such a
// cluster, so it is never emptied.
func isPersistent(dir string) bool {
	_, clusterErr := os.Stat(filepath.Join(dir, "lock"))
	_, markerErr := os.Stat(dir + throwawaySuffix)
	return clusterErr == nil && markerErr != nil
}

// resetDir empties dir and marks it as throwaway. It fails if dir contains the working directory or a running
// cluster.
func resetDir(dir string) error {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	wd, err := os.Getwd()
	if err != nil {
		return err
	}
	if strings.HasPrefix(wd+"/", strings.TrimSuffix(abs, "/")+"/") {
		return fmt.Errorf("cannot empty %s because it contains the working directory; specify another directory", abs)
	}
	lock, err := os.Open(filepath.Join(abs, "lock"))
	if err == nil {
		defer lock.Close()
		err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	}
	switch {
	case errors.Is(err, syscall.EWOULDBLOCK):
		return fmt.Errorf("a cluster is already running in %s; stop it with Ctrl-C, or specify another directory", dir)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return errors.Join(os.RemoveAll(abs), os.MkdirAll(abs, 0o755), os.WriteFile(abs+throwawaySuffix, nil, 0o644))
}

const usage = `usage: runink-dev [flags]

Runs a single-node cluster on this host until Ctrl-C. Pass flags through make with ARGS: make dev ARGS=-once
  runink-dev -once -outputs build/out
  runink-dev -example= -dir /tmp/dev
  runink-dev -keep /tmp/dev

`

// parse parses the flags. Help and usage errors are written to out.
func parse(args []string, out io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("dev", flag.ContinueOnError)
	fs.SetOutput(out)
	fs.Usage = func() {
		fmt.Fprint(out, usage)
		fs.PrintDefaults()
	}
	fs.StringVar(&o.dir, "dir", "build/dev", "`directory` for state, logs and the operator's files; emptied on every start")
	fs.StringVar(&o.persistentDir, "keep", "", "persistent `directory` to use instead of -dir; an existing cluster in it is restarted")
	fs.StringVar(&o.bin, "bin", "bin/runink", "the runink `binary`")
	fs.StringVar(&o.engine, "engine", "bin/runink-engine", "the built-in `engine`; engine-net must be in the same directory")
	fs.StringVar(&o.example, "example", "examples/flights/flights.dsl", "`pipeline` to run; empty for none")
	fs.StringVar(&o.outputs, "outputs", "", "`directory` to write the pipeline's outputs to")
	fs.BoolVar(&o.once, "once", false, "exit when the pipeline has finished")
	fs.DurationVar(&o.timeout, "timeout", 5*time.Minute, "time limit for starting the cluster and running the pipeline")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q; use -help to list the flags", fs.Arg(0))
	}
	return o, nil
}

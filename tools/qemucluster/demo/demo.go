// Package demo has what qemu-cluster and the programs of examples share: flags, exit status and the cluster's folder.
package demo

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/runink/runink/internal/errs"
)

// Main calls run with the program's arguments, and exits with a status that fits its error.
func Main(run func(context.Context, []string) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, os.Args[1:])
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
	case errors.Is(err, ErrInterrupted):
		fmt.Fprintln(os.Stderr, "qemu-cluster:", err)
		os.Exit(128 + int(syscall.SIGINT))
	default:
		fmt.Fprintln(os.Stderr, "qemu-cluster:", err)
		if h := errs.HintOf(err); h != "" {
			fmt.Fprintln(os.Stderr, "  hint:", h)
		}
		if errors.Is(err, errs.Invalid) {
			os.Exit(2)
		}
		os.Exit(1)
	}
}

// ErrInterrupted is what a Ctrl-C comes to.
var ErrInterrupted = errors.New("interrupted; nothing of the cluster is left")

// Remove removes the folder of a cluster, and refuses one that is of something else.
func Remove(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if len(entries) > 0 {
		if _, err := os.Stat(filepath.Join(dir, LogName)); err != nil {
			return fmt.Errorf("%s is no cluster's folder: it has no %s; choose another with -dir, or remove it", dir, LogName)
		}
	}
	return os.RemoveAll(dir)
}

// LogName is the daemon's log; it is the first file in a cluster's folder.
const LogName = "daemon.log"

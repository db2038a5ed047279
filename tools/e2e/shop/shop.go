// Package shop simulates a user who keeps using a cluster while tests inject faults. It provides a pipeline with a
// known result, and a load of runs and writes that records every acknowledged operation.
package shop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/tools/operator"
)

const (
	orders = 3000
	shops  = 3
)

// Faults returns the number of faults that a test should inject, and the random seed. The number is defaultCount
// unless `make soak` overrides it through the environment. soak reports whether the number or the seed was
// overridden.
func Faults(t *testing.T, defaultCount int) (count int, seed uint64, soak bool) {
	t.Helper()
	number := func(env string, fallback int) int {
		text := os.Getenv(env)
		if text == "" {
			return fallback
		}
		soak = true
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatalf("%s: %v", env, err)
		}
		return n
	}
	count, seed = number("RUNINK_FAULTS", defaultCount), uint64(number("RUNINK_SEED", 1))
	return count, seed, soak
}

// User owns a pipeline and its bundle, which is built by the current release.
type User struct {
	CLI    *operator.CLI
	Dir    string // contains orders.dsl
	Bundle string

	t    *testing.T
	want string // the expected output, as sorted lines
}

// MustExec runs a runink command and returns its output. It fails the test if the command fails.
func (u *User) MustExec(args ...string) string {
	u.t.Helper()
	out, err := u.CLI.Run(u.t.Context(), args...)
	if err != nil {
		u.t.Fatal(err)
	}
	return out
}

// New creates a user with a herd and a secret. pipeline is the path of this package's orders directory.
func New(t *testing.T, cli *operator.CLI, pipeline string) *User {
	t.Helper()
	u := NewWithoutBundle(t, cli, pipeline)
	u.Bundle = filepath.Join(u.Dir, "orders.bundle")
	u.MustExec("build", filepath.Join(u.Dir, "orders.dsl"), "--out", u.Bundle)
	return u
}

// NewWithoutBundle is New for a caller that sets Bundle. It spares the build of the Go steps.
func NewWithoutBundle(t *testing.T, cli *operator.CLI, pipeline string) *User {
	t.Helper()
	u := &User{t: t, CLI: cli, Dir: t.TempDir()}
	if err := os.CopyFS(u.Dir, os.DirFS(pipeline)); err != nil {
		t.Fatal(err)
	}
	var rows strings.Builder
	for i := range orders {
		fmt.Fprintf(&rows, `{"id":%d,"shop":"s%d","amount":%d}`+"\n", i, i%shops, i%10)
	}
	password := filepath.Join(u.Dir, "password")
	for file, text := range map[string]string{filepath.Join(u.Dir, "orders.jsonl"): rows.String(), password: "open sesame"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	paidOrders := map[int]int{}
	for i := range orders {
		if i%10 > 0 {
			paidOrders[i%shops]++
		}
	}
	var want []string
	for s, n := range paidOrders {
		want = append(want, fmt.Sprintf(`{"shop":"s%d","orders":%d}`, s, n))
	}
	slices.Sort(want)
	u.want = strings.Join(want, "\n")
	u.MustExec("herd", "put", "shop")
	u.MustExec("secret", "put", "--herd", "shop", "--file", password, "warehouse/password")
	return u
}

// Run runs the pipeline to completion and returns the run ID.
func (u *User) Run(ctx context.Context) (string, error) {
	f, err := os.CreateTemp(u.Dir, "run-")
	if err != nil {
		return "", err
	}
	f.Close()
	if _, err := u.CLI.Run(ctx, "run", u.Bundle, "--input", "orders="+filepath.Join(u.Dir, "orders.jsonl"), "--wait", "--id-file", f.Name()); err != nil {
		return "", err
	}
	id, err := os.ReadFile(f.Name())
	return strings.TrimSpace(string(id)), err
}

// CheckOutput returns an error unless the run produced the expected output.
func (u *User) CheckOutput(ctx context.Context, id string) error {
	out, err := u.CLI.Run(ctx, "artifact", "get", id+"/shops_out")
	if err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	slices.Sort(lines)
	if got := strings.Join(lines, "\n"); got != u.want {
		return fmt.Errorf("run %s produced\n%s\nwant\n%s", id, got, u.want)
	}
	return nil
}

// Load is the background work that a cluster does while faults are injected.
type Load struct {
	mu    sync.Mutex // guards the lists until Stop returns
	Runs  []string   // IDs of the runs that succeeded
	Herds []string   // herds whose creation was acknowledged
	Errs  []error    // errors from failed commands

	stop atomic.Bool
	wg   sync.WaitGroup
}

// Load starts the background load. One goroutine runs the pipeline repeatedly while another creates herds.
func (u *User) Load(ctx context.Context) *Load {
	l := &Load{}
	l.wg.Go(func() {
		for !l.stop.Load() {
			id, err := u.Run(ctx)
			l.mu.Lock()
			if err != nil {
				l.Errs = append(l.Errs, err)
			} else {
				l.Runs = append(l.Runs, id)
			}
			l.mu.Unlock()
		}
	})
	l.wg.Go(func() {
		for i := 0; !l.stop.Load(); i++ {
			name := fmt.Sprintf("load-%d", i)
			_, err := u.CLI.Run(ctx, "herd", "put", name)
			l.mu.Lock()
			if err != nil {
				l.Errs = append(l.Errs, err)
			} else {
				l.Herds = append(l.Herds, name)
			}
			l.mu.Unlock()
		}
	})
	return l
}

// Count returns the number of successful runs plus the number of failed commands.
func (l *Load) Count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.Runs) + len(l.Errs)
}

// Writes returns the number of acknowledged writes.
func (l *Load) Writes() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.Herds)
}

// Stop stops the load and waits for the commands in progress.
func (l *Load) Stop() {
	l.stop.Store(true)
	l.wg.Wait()
}

// Check fails the test if an acknowledged write was lost, or if a run failed or has the wrong output.
func (u *User) Check(ctx context.Context, l *Load) {
	u.t.Helper()
	if len(l.Runs) == 0 || len(l.Herds) == 0 {
		u.t.Errorf("only %d runs and %d writes were acknowledged; want at least one of each", len(l.Runs), len(l.Herds))
	}
	for _, err := range l.Errs {
		if strings.Contains(err.Error(), ": failed:") { // the run itself failed, so a user would have to resubmit it
			u.t.Errorf("a run failed: %v", err)
		}
	}
	for _, id := range l.Runs {
		if err := u.CheckOutput(ctx, id); err != nil {
			u.t.Error(err)
		}
	}
	herds := strings.Fields(u.MustExec("herd", "list"))
	for _, h := range l.Herds {
		if !slices.Contains(herds, h) {
			u.t.Errorf("herd %s was acknowledged but is missing", h)
		}
	}
}

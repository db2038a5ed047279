package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/tools/testenv"
)

const visitsDSL = `@checkpoint(every=20ms)
Scenario: Visits

@source("file://clicks/", format=jsonl, follow=true) @contract("contracts.Click")

@step("Count", key=[user], ttl=1d) @window(time=at, jump=off)

@sink("-", format=jsonl, name="out")

@dlq("file://bad.jsonl")
`

const visitsContracts = `package contracts

import "time"

type Click struct {
	User string
	At   time.Time
}

type Summary struct {
	User  string
	Pages int64
}
`

const visitsSteps = `package orders

import (
	"errors"
	"time"

	"example.org/orders/contracts"
)

type Visit struct {
	User  string
	Pages int64
	Last  time.Time
}

func Count(v *Visit, c contracts.Click, _ func(contracts.Summary)) error {
	if v.User, v.Pages, v.Last = c.User, v.Pages+1, c.At; c.At.Second() > 0 {
		return errors.New("this click does not count")
	}
	return nil
}

func (v *Visit) Deadline() time.Time {
	if v.Pages == 0 {
		return time.Time{}
	}
	return v.Last.Add(30 * time.Minute)
}

func (v *Visit) Fire(emit func(contracts.Summary)) error {
	emit(contracts.Summary{User: v.User, Pages: v.Pages})
	*v = Visit{}
	return nil
}
`

// runUntilFirstLine runs a command until it prints a line, interrupts it as Ctrl-C does, and returns all of its
// output.
func runUntilFirstLine(t *testing.T, args ...string) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	// The command needs a separate process, because a compiled pipeline writes to the real standard output.
	cmd := exec.CommandContext(ctx, self, args...)
	var stderr bytes.Buffer
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = append(os.Environ(), asBinary+"=1"), &stderr, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	r, err := cmd.StdoutPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	out := bufio.NewReader(r)
	first, err := out.ReadString('\n')
	err = errors.Join(err, cmd.Process.Signal(os.Interrupt))
	rest, restErr := io.ReadAll(out)
	if err = errors.Join(err, restErr, cmd.Wait()); err != nil {
		t.Fatalf("the command failed: %v\n%s", err, &stderr)
	}
	return first + string(rest)
}

// A Go step's state and timers survive Ctrl-C.
func TestFollowWithAGoStepAndState(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	clicks := func(user string, times ...string) (lines string) {
		for _, at := range times {
			lines += fmt.Sprintf(`{"user":%q,"at":"2024-05-01T%sZ"}`+"\n", user, at)
		}
		return lines
	}
	dir := goModule(t, map[string]string{
		"visits.dsl": visitsDSL, "contracts/clicks.go": visitsContracts, "steps.go": visitsSteps,
		"clicks/1.jsonl": clicks("ann", "10:00:00", "10:01:00", "10:01:30") + clicks("bob", "10:20:00", "10:40:00"),
	})
	file, state := filepath.Join(dir, "visits.dsl"), filepath.Join(dir, "state")
	if got := runUntilFirstLine(t, "run", "--local", "--state", state, file); got != `{"user":"ann","pages":2}`+"\n" {
		t.Errorf("first run printed %q, want ann with 2 pages", got)
	}
	if out, stderr, _ := runink(t, "", "plan", "--state", state, file); !strings.Contains(strings.Join(strings.Fields(out), " "), "Count kept") {
		t.Errorf("plan does not report that the state of Count is kept:\n%s%s", out, stderr)
	}
	next := filepath.Join(dir, "next")
	if err := os.WriteFile(next, []byte(clicks("bob", "10:50:00")+clicks("cy", "12:00:00")), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(next, filepath.Join(dir, "clicks", "2.jsonl")); err != nil {
		t.Fatal(err)
	}
	if got := runUntilFirstLine(t, "run", "--local", "--state", state, "--drain", file); got != `{"user":"bob","pages":3}`+"\n"+`{"user":"cy","pages":1}`+"\n" {
		t.Errorf("second run printed %q, want bob with 3 pages and cy with 1", got)
	}
}

// A resumed run keeps the columns that the first run inferred. The state of distinct depends on all of them, so
// a newer file with another column stops the stream.
func TestFollowKeepsTheColumnsOfTheFirstRun(t *testing.T) {
	dir := goModule(t, map[string]string{"in/2.csv": "id\n1\n", "ids.dsl": `@source("file://in/", follow=true)

@step("distinct", within=1h)

@sink("-", format=jsonl)

@dlq("file://bad.jsonl")
`})
	args := []string{"run", "--local", "--state", filepath.Join(dir, "state"), filepath.Join(dir, "ids.dsl")}
	runUntilFirstLine(t, args...)
	if err := os.Remove(filepath.Join(dir, "in", "2.csv")); err != nil {
		t.Fatal(err)
	}
	if out, stderr, _ := runink(t, "", append([]string{"plan"}, args[2:]...)...); !strings.Contains(strings.Join(strings.Fields(out), " "), "distinct kept") {
		t.Errorf("plan for an empty directory does not report that the state of distinct is kept:\n%s%s", out, stderr)
	}
	if err := os.WriteFile(filepath.Join(dir, "in", "1.csv"), []byte("id,note\n1,a\n2,b\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, stderr, _ := runink(t, "", args...); out != "" || !strings.Contains(stderr, `column "note", which the inferred schema lacks`) {
		t.Errorf("second run printed %q and %q, want only an error about the new column", out, stderr)
	}
	if got := runUntilFirstLine(t, append(args, "--reread")...); !strings.HasPrefix(got, `{"id":1,"note":"a"}`) {
		t.Errorf("run with --reread printed %q, want rows with the new column", got)
	}
}

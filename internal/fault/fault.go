// Package fault lets tests inject faults into a running process at named points.
//
// Code calls Hit("barn.apply.before-fsync") wherever it must survive a crash, an error or a stall. If no fault is
// armed, Hit costs one atomic load. Tests arm faults in process with Arm. For child processes and VMs they use the
// environment variable RUNINK_FAULT, whose format is "point=action[;point=action…]". An action is error, exit,
// stop, stop:DURATION or delay:DURATION, or a comma-separated list of these, which run in order. An optional "@N"
// suffix triggers the action only on the Nth hit.
//
// A point can be hit on behalf of a subject, such as a herd. Arming "point" affects all subjects, and "point(herd)"
// only that one, so machines that many tests share can be armed at boot. A fault armed by the environment variable
// prints a line to standard error before it acts.
package fault

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/mapsx"
)

// Env is the environment variable that arms faults at startup.
const Env = "RUNINK_FAULT"

// ErrInjected is returned by the "error" action, wrapped with the name of the point.
var ErrInjected = fmt.Errorf("injected fault")

// Action runs when a point is hit. Hit returns its error.
type Action func(point string) error

type armedFault struct {
	act  Action
	nth  int // 0 means every hit
	hits int
}

// The registry is deliberately process-wide, because points are far from the tests that arm them. Only one test at a
// time may arm a given point.
var (
	active atomic.Bool
	mu     sync.Mutex
	points map[string]*armedFault
)

// Arm sets the action for a point, and returns a function that disarms it. The action runs only on the nth hit, or
// on every hit if nth is 0.
func Arm(point string, nth int, act Action) (disarm func()) {
	mu.Lock()
	defer mu.Unlock()
	mapsx.Set(&points, point, &armedFault{act: act, nth: nth})
	active.Store(true)
	return func() {
		mu.Lock()
		defer mu.Unlock()
		delete(points, point)
		active.Store(len(points) > 0)
	}
}

// Hit runs the actions that are armed for point, if any. Actions for the given subjects run before the action for
// all subjects.
func Hit(point string, subjects ...string) error {
	if !active.Load() {
		return nil
	}
	for _, subject := range subjects {
		if err := hit(point + "(" + subject + ")"); err != nil {
			return err
		}
	}
	return hit(point)
}

func hit(point string) error {
	mu.Lock()
	a := points[point]
	if a == nil {
		mu.Unlock()
		return nil
	}
	a.hits++
	run := a.nth == 0 || a.hits == a.nth
	mu.Unlock()
	if !run {
		return nil
	}
	return a.act(point)
}

// ArmFromEnv arms the faults listed in RUNINK_FAULT. A malformed entry is an error, because a test whose fault is
// silently skipped proves nothing.
func ArmFromEnv() error {
	for e := range strings.SplitSeq(os.Getenv(Env), ";") {
		if e == "" {
			continue
		}
		point, action, ok := strings.Cut(e, "=")
		if !ok {
			return fmt.Errorf("%s: %q is not point=action", Env, e)
		}
		nth := 0
		if a, n, ok := strings.Cut(action, "@"); ok {
			v, err := strconv.Atoi(n)
			if err != nil || v < 1 {
				return fmt.Errorf("%s: %q: N in @N must be a positive integer", Env, e)
			}
			action, nth = a, v
		}
		var acts []Action
		for actionText := range strings.SplitSeq(action, ",") {
			act, err := parseAction(actionText)
			if err != nil {
				return fmt.Errorf("%s: %q: %w", Env, e, err)
			}
			acts = append(acts, act)
		}
		Arm(point, nth, func(p string) error {
			fmt.Fprintf(os.Stderr, "fault: %s: %s\n", p, action)
			for _, act := range acts {
				if err := act(p); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return nil
}

func parseAction(s string) (Action, error) {
	switch name, arg, _ := strings.Cut(s, ":"); name {
	case "error":
		return func(p string) error { return fmt.Errorf("%w at %s", ErrInjected, p) }, nil
	case "exit":
		return func(string) error { os.Exit(70); return nil }, nil
	case "stop":
		if arg == "" {
			return func(string) error { return stop() }, nil
		}
		d, err := time.ParseDuration(arg)
		if err != nil || d <= 0 {
			return nil, fmt.Errorf("stop: %q is not a positive duration", arg)
		}
		return func(string) error { return stopFor(d) }, nil
	case "delay":
		d, err := time.ParseDuration(arg)
		if err != nil {
			return nil, err
		}
		return func(string) error { time.Sleep(d); return nil }, nil
	}
	return nil, fmt.Errorf("unknown action %q (error, exit, stop, stop:DURATION, delay:DURATION)", s)
}

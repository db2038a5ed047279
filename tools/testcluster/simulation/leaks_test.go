package simulation

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing/synctest"
)

var (
	bubbleName = regexp.MustCompile(`synctest bubble \d+\b`)
	// Raft never completes some futures when it shuts down, and offers no other way to wait for them.
	awaitsRaft = regexp.MustCompile(`^.*\ngithub.com/hashicorp/raft\.\(\*deferError\)\.Error\(`)
)

// checkGoroutines reports the goroutines that still run Runink's code, or that it has started, after all nodes have
// stopped.
func (c *cluster) checkGoroutines() {
	synctest.Wait()
	stacks := allStacks()
	bubble := bubbleName.FindString(stacks[0])
	if bubble == "" {
		c.violation("this stack does not name its bubble:\n%s", stacks[0])
	}
	for _, s := range stacks[1:] {
		ours := bubbleName.FindString(s) == bubble && strings.Contains(s, "github.com/runink/")
		if ours && !strings.Contains(s, "synctest.Test(") && !awaitsRaft.MatchString(s) {
			c.violation("a goroutine has leaked:\n%s", s)
		}
	}
}

// allStacks returns the stack of each goroutine, starting with the caller's.
func allStacks() []string {
	for size := 1 << 20; ; size *= 2 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return strings.Split(string(buf[:n]), "\n\n")
		}
	}
}

// allowAbandonedGoroutines recovers from synctest's complaint about the goroutines that checkGoroutines has accepted.
func allowAbandonedGoroutines() {
	if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "main bubble goroutine has exited") {
		panic(p)
	}
}

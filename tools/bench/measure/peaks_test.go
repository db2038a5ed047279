package measure

import (
	"os/exec"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

func TestWatchMemory(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	seen, err := WatchMemory("sl", func() error { return exec.CommandContext(t.Context(), "sleep", "0.2").Run() })
	if err != nil || seen["sleep"] < 100<<10 || seen["sleep"] > 100<<20 {
		t.Errorf("WatchMemory() = %v, %v; want 100 KiB to 100 MiB for sleep", seen, err)
	}
	if got := ParsePeakMemory([]byte("Name:\tx\nVmHWM:\t    1724 kB\nVmRSS:\t 5 kB\n")); got != 1724<<10 {
		t.Errorf("ParsePeakMemory() = %d, want %d", got, 1724<<10)
	}
}

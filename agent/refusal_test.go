package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// A file takes the place of a directory that the attempt needs.
func TestUnwritableDiskRefusesSlices(t *testing.T) {
	for _, broken := range []string{"attempts", "attempts/r%2Fs@1", "logs"} {
		synctest.Test(t, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatalf("%s: %v", broken, err)
				}
			}
			a := testAgent(t, nil, fakeNetwork{})
			path := filepath.Join(a.cfg.Dir, broken)
			must(os.RemoveAll(path))
			must(os.WriteFile(path, nil, 0o600))
			key := &apiv1.SliceKey{Run: "r", Slice: "s", Epoch: 1}
			desired := &apiv1.DesiredState{Slices: []*apiv1.SliceAssignment{{Key: key, Herd: "h"}}}
			must(a.reconcile(t.Context(), desired))
			if err := a.checkDisk(); err == nil || a.reporter.status(idOf(key)).Exit != nil {
				t.Errorf("%s: the node must be unhealthy before it reports the exit: %v", broken, err)
			}

			must(os.RemoveAll(path))
			must(os.Mkdir(path, 0o700))
			time.Sleep(diskFaultTime)
			must(a.checkDisk())
			must(a.reconcile(t.Context(), desired))
			if exit := a.reporter.status(idOf(key)).Exit; exit.GetReason() != "lost" || !strings.Contains(exit.Message, "state disk") || len(a.attempts) > 0 {
				t.Errorf("%s: the exit is %v, and %d attempts have started", broken, exit, len(a.attempts))
			}
			if a.forgetAll(t.Context(), []*apiv1.SliceKey{key}) != 1 || len(a.reporter.snapshot()) > 0 {
				t.Errorf("%s: the acknowledged exit is still listed", broken)
			}
		})
	}
}

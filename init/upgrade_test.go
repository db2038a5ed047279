package pid1

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/runink/runink/init/bootdisk"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
)

// A node that is not ready with its new image reboots, and the disk boots the old one. Whichever way it came to
// that, the old one says why.
func TestImageIsNotKept(t *testing.T) {
	for _, tc := range []struct {
		name, runs string
		why        string
		reboots    bool
		agent      nodecfg.State
	}{
		{"it does not get ready", "new", "the node was not ready within 3m0s: agent is waiting: for a leader", true, nodecfg.StateWaiting},
		{"it is unhealthy", "new", "the node was not ready within 2m50s: health is failed: no GPU", true, nodecfg.StateReady},
		{"it ended before, and the old one runs", "old", "the machine started again before the node was ready with image new", false, nodecfg.StateWaiting},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				file := filepath.Join(dir, "upgrade.json")
				if err := (bootdisk.Upgrade{ID: "r1", Image: "new", Slot: "next"}).Save(file); err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(nodecfg.WriteStatus(dir, "agent", nodecfg.Status{State: tc.agent, Message: "for a leader"}),
					nodecfg.WriteStatus(dir, nodecfg.HealthStatus, nodecfg.Status{State: nodecfg.StateFailed, Message: "no GPU"})); err != nil {
					t.Fatal(err)
				}
				m := &machine{
					log: slog.New(slog.DiscardHandler), power: make(chan request, 1),
					cfg: nodecfg.Config{Role: nodecfg.RoleWorker}, image: nodecfg.ImageInfo{Version: tc.runs},
				}
				m.tryImage(t.Context(), file, dir)
				u, err := bootdisk.Read(file)
				if err != nil || u.ID != "r1" || u.Failure != tc.why {
					t.Errorf("%+v, %v", u, err)
				}
				select {
				case r := <-m.power:
					if !tc.reboots || r.action != reboot || !strings.Contains(r.why, tc.why) {
						t.Errorf("the machine ends: %+v", r)
					}
				default:
					if tc.reboots {
						t.Error("the machine goes on with the new image")
					}
				}
				m.tryImage(t.Context(), file, dir) // at the next boot that is history
				if len(m.power) > 0 {
					t.Error("it reboots again")
				}
			})
		})
	}
	m := &machine{log: slog.New(slog.DiscardHandler), power: make(chan request, 1)}
	m.tryImage(t.Context(), filepath.Join(t.TempDir(), "none"), t.TempDir())
	if _, err := bootdisk.Read(filepath.Join(t.TempDir(), "none")); errs.KindOf(err) != errs.NotFound || len(m.power) > 0 {
		t.Errorf("without an upgrade: %v", err)
	}
}

// The trial of a node that was unhealthy before gets as far as keeping the image, which fails here for want of a boot disk.
func TestTrialOfAnUnhealthyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		file := filepath.Join(dir, "upgrade.json")
		if err := errors.Join(bootdisk.Upgrade{Image: "new", Unhealthy: true}.Save(file), nodecfg.WriteStatus(dir, "agent", nodecfg.Status{State: nodecfg.StateReady}),
			nodecfg.WriteStatus(dir, nodecfg.HealthStatus, nodecfg.Status{State: nodecfg.StateFailed})); err != nil {
			t.Fatal(err)
		}
		m := &machine{log: slog.New(slog.DiscardHandler), power: make(chan request, 1), cfg: nodecfg.Config{Role: nodecfg.RoleWorker}, image: nodecfg.ImageInfo{Version: "new"}}
		m.tryImage(t.Context(), file, dir)
		if u, err := bootdisk.Read(file); err != nil || !strings.Contains(u.Failure, "find the node's boot disk") {
			t.Errorf("%+v, %v", u, err)
		}
	})
}

func TestTrialThatHangsInItsBootEnds(t *testing.T) {
	for _, tc := range []struct {
		path            string
		booted, reboots bool
	}{{nodedisk.TrialProgram, false, true}, {nodedisk.TrialProgram, true, false}, {nodedisk.EFIProgram, false, false}} {
		synctest.Test(t, func(t *testing.T) {
			ended := make(chan request, 1)
			m := &machine{signed: &signedBoot{path: tc.path}, ender: func(r request) { ended <- r }}
			if err := m.limitTrial(t.Context()); err != nil {
				t.Fatal(err)
			}
			if tc.booted {
				m.tryImage(t.Context(), filepath.Join(t.TempDir(), "none"), "")
			}
			time.Sleep(2 * trialPatience)
			if reboots := len(ended) > 0 && (<-ended).action == reboot; reboots != tc.reboots {
				t.Errorf("%+v: reboots: %v", tc, reboots)
			}
		})
	}
}

func TestTrialWithoutItsDiskFails(t *testing.T) {
	m := &machine{signed: &signedBoot{path: nodedisk.TrialProgram}, cfg: nodecfg.Config{Role: nodecfg.RoleWorker}}
	_, memory, err := m.chooseState(t.Context(), func(context.Context, string, string, bool) (disk, error) { return disk{}, errNoDisk })
	if !errors.Is(err, errNoDisk) {
		t.Errorf("the state is in memory, because %s: %v", memory, err)
	}
}

package agent

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/keeper"
)

// discardPreviousBoot removes the attempts that were started before the last reboot. The reboot killed them, and the
// leader treats them as dead as soon as it sees the new boot ID in the agent's first message. The leader then
// replaces them, so resuming one of them would give its region two live attempts. Only the results of jobs stay.
func discardPreviousBoot(dir string, m Machine) error {
	machine, err := m.Describe()
	if err != nil {
		return err
	}
	file := filepath.Join(dir, "boot")
	lastBoot, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if string(lastBoot) == machine.BootId {
		return nil
	}
	attempts := filepath.Join(dir, "attempts")
	entries, err := os.ReadDir(attempts)
	for _, e := range entries {
		if path := filepath.Join(attempts, e.Name()); !holdsJobResult(path) {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	if err := errors.Join(err, os.RemoveAll(filepath.Join(dir, peersFile))); err != nil {
		return err
	}
	return fsx.WriteFileAtomic(file, []byte(machine.BootId), 0o600)
}

// holdsJobResult reports whether an attempt's directory belongs to a job whose script ended by itself, perhaps during an
// outage. Records are not synced, so a power cut may have damaged it. The job then runs again.
func holdsJobResult(dir string) bool {
	t := &attempt{dir: dir}
	if t.load() != nil || t.rec.Exit == nil || t.rec.Done == nil || t.rec.Done.Script == nil {
		return false
	}
	assignment, err := t.assignment()
	script := t.rec.Done.Script
	return err == nil && assignment.Outage != nil && (script.Signal == 0 || script.TimedOut)
}

// recover resumes the attempts that a previous agent left behind. An attempt that was not launched yet waits until
// the leader confirms that it is still assigned. If an attempt's record is corrupt, recover replaces the record and
// kills the slice, because the slice can no longer be tracked.
func (a *Agent) recover(ctx context.Context) error {
	root := filepath.Join(a.cfg.Dir, "attempts")
	entries, err := os.ReadDir(root)
	if err != nil {
		return err
	}
	inKeeper, err := a.keeperSliceIDs(ctx)
	if err != nil {
		return err
	}
	var policies []netpol.Slice
	var recovered []recoveredAttempt
	for _, e := range entries {
		id, err := url.PathUnescape(e.Name())
		if err != nil {
			return fmt.Errorf("attempts directory: %w", err)
		}
		if _, _, _, err := keeper.ParseKey(id); err != nil {
			return fmt.Errorf("attempts directory: %w", err)
		}
		dir := filepath.Join(root, e.Name())
		t := a.newAttempt(id, dir)
		err = t.load()
		if errors.Is(err, os.ErrNotExist) {
			// The directory was created but the record was never written, so nothing was launched.
			if err := os.RemoveAll(dir); err != nil {
				return err
			}
			continue
		}
		if errors.Is(err, errs.Corrupt) {
			a.cfg.Log.Error("attempt record is corrupt; killing its slice", "slice", id, "err", err)
			if kerr := a.cfg.Keeper.Kill(ctx, id, "corrupt attempt record"); kerr != nil && !errors.Is(kerr, errs.NotFound) {
				return kerr
			}
			t.saved, t.savedSize = workload.Record{}, 0 // rewrite the record from scratch
			t.rec = workload.Record{Exit: &keeper.Exit{Reason: keeper.ReasonFailed, Code: -1, Detail: "corrupt attempt record: " + err.Error(), Ended: time.Now()}}
		} else if err != nil {
			return err
		}
		assignment := &apiv1.SliceAssignment{}
		if t.rec.Assignment != nil {
			if assignment, err = t.assignment(); err != nil {
				return err
			}
		}
		gone := t.rec.Exit != nil && !inKeeper[id] // Its address may be assigned again.
		if p, ok, err := t.Link(assignment); err != nil {
			return err
		} else if ok && !gone {
			policies = append(policies, t.policy(assignment, p, t.rec.Peers))
		}
		recovered = append(recovered, recoveredAttempt{t, assignment, gone})
	}
	if err := a.cfg.Network.Adopt(policies); err != nil {
		return err
	}
	for _, r := range recovered {
		phase := "preparing"
		if inKeeper[r.t.id] || r.t.rec.Exit != nil {
			phase = "running"
		}
		if err := a.start(r.t, r.assignment, phase); err != nil {
			return err
		}
		if r.gone {
			r.t.hasRemoteEdge = false
		}
	}
	return nil
}

type recoveredAttempt struct {
	t          *attempt
	assignment *apiv1.SliceAssignment
	gone       bool // it has exited, and the keeper no longer has its link
}

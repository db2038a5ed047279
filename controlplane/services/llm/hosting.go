package llm

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/internal/mapsx"
)

// hostings holds the state of each provider's program, keyed by HERD/NAME.
const hostings barn.Table[hosting] = "/llm/hosting/"

// hosting is the state of a provider's program (the model server that the cluster runs for the provider): its
// definition, its current job, and the runs that need it. The leader keeps no other state about programs.
//
// Job is set only when it is 0, in the same Raft entry that submits the job, and it is cleared only after the job
// has finished. A provider therefore never has two jobs, even if several leaders propose commands.
type hosting struct {
	Herd    string   `json:"herd"`
	Name    string   `json:"name"`
	Program *program `json:"program,omitempty"` // nil if the program was removed; the record is deleted when its job has finished

	Job      uint64 `json:"job,omitempty"`
	Stopping bool   `json:"stopping,omitempty"` // the job has been cancelled and accepts no new connections

	Runs      map[string]runUsage `json:"runs,omitempty"` // the runs that need the program; a run is added when a step first connects, and removed when the step's slice exits
	IdleSince time.Time           `json:"idle,omitzero"`  // when the last run stopped needing the program, or when the job was submitted

	Failures int      `json:"failures,omitempty"` // number of consecutive failures
	Failure  *failure `json:"failure,omitempty"`  // the most recent failure
}

// runUsage records how long one run has been waiting for a program, and how many failures it has seen.
type runUsage struct {
	WaitingSince time.Time `json:"waits,omitzero"`     // when the run's connections started to fail; zero if it is not waiting
	LastAttempt  time.Time `json:"asked,omitzero"`     // when a failed connection was last recorded
	Failures     int       `json:"failures,omitempty"` // consecutive program failures that this run has seen
}

type failure struct {
	Message string    `json:"what"`
	Output  string    `json:"output,omitempty"` // path of the job's output; empty if the program did not start
	At      time.Time `json:"at,omitzero"`
}

func (h *hosting) key() string { return h.Herd + "/" + h.Name }

// waitName returns the provider's key in model.State.Waits.
func (h *hosting) waitName() string { return "llm/" + h.Name }

func (h *hosting) runs() []string { return slices.Sorted(maps.Keys(h.Runs)) }

func (h *hosting) resetFailures() {
	h.Failures, h.Failure = 0, nil
	for run, u := range h.Runs {
		u.Failures = 0
		h.Runs[run] = u
	}
}

func (h *hosting) countFailure(f *failure, now time.Time) {
	h.Failures, h.Failure, f.At = h.Failures+1, f, now
	for run, u := range h.Runs {
		u.Failures++
		h.Runs[run] = u
	}
}

// updateHosting applies change to the record with the given key, if that record exists.
func updateHosting(tx *barn.Tx, key string, change func(*hosting) error) error {
	h, ok, err := hostings.Get(tx, key)
	if err != nil || !ok {
		return err
	}
	if err := change(&h); err != nil {
		return err
	}
	return h.save(tx)
}

func (h *hosting) save(tx *barn.Tx) error {
	if h.Program == nil && h.Job == 0 && len(h.Runs) == 0 {
		hostings.Delete(tx, h.key())
		return nil
	}
	return hostings.Put(tx, h.key(), *h)
}

// askPayload is the payload of cmdAsk. It records that a step has tried to connect, or has stopped trying.
type askPayload struct {
	Key       string `json:"key"`
	Run       string `json:"run"`
	Connected bool   `json:"connected,omitempty"`
}

func recordConnectAttempt(tx *barn.Tx, m barn.Meta, p askPayload) (any, error) {
	return nil, updateHosting(tx, p.Key, func(h *hosting) (err error) {
		mapsx.Init(&h.Runs)
		u := h.Runs[p.Run]
		if p.Connected {
			u.WaitingSince, err = time.Time{}, lifecycle.SetWait(tx, p.Run, h.waitName(), "")
		} else {
			u.WaitingSince, u.LastAttempt = cmp.Or(u.WaitingSince, m.Time), m.Time
		}
		h.Runs[p.Run] = u
		return err
	})
}

// startPayload is the payload of cmdStart. It holds either a prepared job or the reason why the job was not
// admitted.
type startPayload struct {
	Key          string   `json:"key"`
	Program      *program `json:"program"`
	Prepared     []byte   `json:"prepared,omitempty"`
	RejectReason string   `json:"refusal,omitempty"`
}

func startProgram(tx *barn.Tx, m barn.Meta, p startPayload) (any, error) {
	return nil, updateHosting(tx, p.Key, func(h *hosting) (err error) {
		tx.Audit(map[string]string{"herd": h.Herd, "provider": h.Name, "user": p.Program.Owner.User})
		switch {
		case h.Job != 0 || !h.Program.sameJob(p.Program):
		case p.RejectReason != "":
			tx.Audit(map[string]string{"refusal": p.RejectReason})
			h.countFailure(&failure{Message: "its job was refused: " + p.RejectReason}, m.Time)
		default:
			h.IdleSince = m.Time
			h.Job, err = jobs.SubmitPrepared(tx, m, p.Prepared)
		}
		return err
	})
}

// stopPayload is the payload of cmdStop.
type stopPayload struct {
	Key        string   `json:"key"`
	Job        uint64   `json:"job"`
	OnlyIfIdle bool     `json:"idle,omitempty"` // stop the job only if there is still no run that needs it
	Failure    *failure `json:"failure,omitempty"`
}

func (c commands) stopProgram(tx *barn.Tx, m barn.Meta, p stopPayload) (any, error) {
	return nil, updateHosting(tx, p.Key, func(h *hosting) error {
		tx.Audit(map[string]string{"herd": h.Herd, "provider": h.Name})
		if h.Job != p.Job || h.Stopping || p.OnlyIfIdle && len(h.Runs) > 0 {
			return nil
		}
		if p.Failure != nil {
			h.countFailure(p.Failure, m.Time)
		} else {
			h.resetFailures()
		}
		return c.stopJob(tx, m, h)
	})
}

func (c commands) stopJob(tx *barn.Tx, m barn.Meta, h *hosting) error {
	h.Stopping = h.Job != 0
	return jobs.Cancel(tx, m, c.control, h.Job)
}

// observation is the payload of cmdFollow. It holds the changes that the leader has observed in a program's job and
// runs.
type observation struct {
	Key          string   `json:"key"`
	Ended        *jobExit `json:"ended,omitempty"`
	DepartedRuns []string `json:"left,omitempty"` // runs that no longer need the program
	// WaitReason is shown for the waiting runs. It is set only if it has changed for at least one of them.
	WaitReason string `json:"why,omitempty"`
}

type jobExit struct {
	Job     uint64   `json:"job"`
	Stable  bool     `json:"steady,omitempty"` // the job ran long enough to reset the failure count
	Failure *failure `json:"failure,omitempty"`
}

func applyObservation(tx *barn.Tx, m barn.Meta, p observation) (any, error) {
	return nil, updateHosting(tx, p.Key, func(h *hosting) (err error) {
		if e := p.Ended; e != nil && e.Job == h.Job && !jobs.Live(tx, h.Job) {
			if e.Stable {
				h.resetFailures()
			}
			if e.Failure != nil && !h.Stopping {
				h.countFailure(e.Failure, m.Time)
			}
			h.Job, h.Stopping = 0, false
		}
		for _, run := range p.DepartedRuns {
			delete(h.Runs, run)
			h.IdleSince, err = m.Time, errors.Join(err, lifecycle.SetWait(tx, run, h.waitName(), ""))
		}
		for _, run := range h.runs() {
			if p.WaitReason != "" && !h.Runs[run].WaitingSince.IsZero() {
				err = errors.Join(err, lifecycle.SetWait(tx, run, h.waitName(), p.WaitReason))
			}
		}
		return err
	})
}

package llm

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/jobs"
)

// hostings are by HERD/NAME.
const hostings service.Table[hosting] = "/llm/hosting/"

// hosting is the program of a provider with its job and the runs that need it. A leader keeps nothing else about them.
//
// Job is set in the entry that submits the job, and only while it is 0. It is cleared only after the job has ended. So a
// provider never has two jobs, whichever leader proposes what.
type hosting struct {
	Herd    string   `json:"herd"`
	Name    string   `json:"name"`
	Program *program `json:"program,omitempty"` // nil: the provider has none any more, and the record goes when its job has ended

	Job      uint64 `json:"job,omitempty"`
	Stopping bool   `json:"stopping,omitempty"` // the job is cancelled, and gets no new connections

	Runs map[string]use `json:"runs,omitempty"` // from a step's first connection until its slice ends
	Idle time.Time      `json:"idle,omitzero"`  // when the last of them left, or the job was submitted

	Failures int      `json:"failures,omitempty"` // in a row
	Failure  *failure `json:"failure,omitempty"`  // the last of them
}

// use records how long one run has waited for a program, and the failures that it has seen.
type use struct {
	Waits    time.Time `json:"waits,omitzero"`     // since when it gets no connection
	Asked    time.Time `json:"asked,omitzero"`     // when it was last seen to get none
	Failures int       `json:"failures,omitempty"` // those in a row that it has seen
}

type failure struct {
	What   string    `json:"what"`
	Output string    `json:"output,omitempty"` // empty if the program did not start
	At     time.Time `json:"at,omitzero"`
}

func (h *hosting) key() string { return h.Herd + "/" + h.Name }

// waitName names the provider in model.State.Waits.
func (h *hosting) waitName() string { return "llm/" + h.Name }

func (h *hosting) runs() []string { return slices.Sorted(maps.Keys(h.Runs)) }

func (h *hosting) forgetFailures() {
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

// changeHosting applies change to a record, if there is one.
func changeHosting(tx *barn.Tx, key string, change func(*hosting) error) error {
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

// asking is the payload of cmdAsk: a step has tried to connect, or no longer tries.
type asking struct {
	Key       string `json:"key"`
	Run       string `json:"run"`
	Connected bool   `json:"connected,omitempty"`
}

func askProgram(tx *barn.Tx, m barn.Meta, p asking) (any, error) {
	return nil, changeHosting(tx, p.Key, func(h *hosting) (err error) {
		if h.Runs == nil {
			h.Runs = map[string]use{}
		}
		u := h.Runs[p.Run]
		if p.Connected {
			u.Waits, err = time.Time{}, lifecycle.SetWait(tx, p.Run, h.waitName(), "")
		} else {
			u.Waits, u.Asked = cmp.Or(u.Waits, m.Time), m.Time
		}
		h.Runs[p.Run] = u
		return err
	})
}

// starting is the payload of cmdStart. It has either a job, or the reason why the job was not admitted.
type starting struct {
	Key      string   `json:"key"`
	Program  *program `json:"program"`
	Prepared []byte   `json:"prepared,omitempty"`
	Refusal  string   `json:"refusal,omitempty"`
}

func startProgram(tx *barn.Tx, m barn.Meta, p starting) (any, error) {
	return nil, changeHosting(tx, p.Key, func(h *hosting) (err error) {
		tx.Audit(map[string]string{"herd": h.Herd, "provider": h.Name, "user": p.Program.Owner.User})
		switch {
		case h.Job != 0 || !h.Program.sameJob(p.Program):
		case p.Refusal != "":
			tx.Audit(map[string]string{"refusal": p.Refusal})
			h.countFailure(&failure{What: "its job was refused: " + p.Refusal}, m.Time)
		default:
			h.Idle = m.Time
			h.Job, err = jobs.SubmitPrepared(tx, m, p.Prepared)
		}
		return err
	})
}

// stopping is the payload of cmdStop.
type stopping struct {
	Key     string   `json:"key"`
	Job     uint64   `json:"job"`
	Idle    bool     `json:"idle,omitempty"` // only if still no run needs it
	Failure *failure `json:"failure,omitempty"`
}

func (c commands) stopProgram(tx *barn.Tx, m barn.Meta, p stopping) (any, error) {
	return nil, changeHosting(tx, p.Key, func(h *hosting) error {
		tx.Audit(map[string]string{"herd": h.Herd, "provider": h.Name})
		if h.Job != p.Job || h.Stopping || p.Idle && len(h.Runs) > 0 {
			return nil
		}
		if p.Failure != nil {
			h.countFailure(p.Failure, m.Time)
		} else {
			h.forgetFailures()
		}
		return c.stopJob(tx, m, h)
	})
}

func (c commands) stopJob(tx *barn.Tx, m barn.Meta, h *hosting) error {
	h.Stopping = h.Job != 0
	return jobs.Cancel(tx, m, c.control, h.Job)
}

// following is the payload of cmdFollow: what the leader has seen of a program's job and runs.
type following struct {
	Key   string   `json:"key"`
	Ended *ending  `json:"ended,omitempty"`
	Left  []string `json:"left,omitempty"` // runs that no longer need the program
	// Why is what the waiting runs are told, if it is news to one of them.
	Why string `json:"why,omitempty"`
}

type ending struct {
	Job     uint64   `json:"job"`
	Steady  bool     `json:"steady,omitempty"` // it ran for long enough that earlier failures no longer count
	Failure *failure `json:"failure,omitempty"`
}

func followProgram(tx *barn.Tx, m barn.Meta, p following) (any, error) {
	return nil, changeHosting(tx, p.Key, func(h *hosting) (err error) {
		if e := p.Ended; e != nil && e.Job == h.Job && !jobs.Live(tx, h.Job) {
			if e.Steady {
				h.forgetFailures()
			}
			if e.Failure != nil && !h.Stopping {
				h.countFailure(e.Failure, m.Time)
			}
			h.Job, h.Stopping = 0, false
		}
		for _, run := range p.Left {
			delete(h.Runs, run)
			h.Idle, err = m.Time, errors.Join(err, lifecycle.SetWait(tx, run, h.waitName(), ""))
		}
		for _, run := range h.runs() {
			if p.Why != "" && !h.Runs[run].Waits.IsZero() {
				err = errors.Join(err, lifecycle.SetWait(tx, run, h.waitName(), p.Why))
			}
		}
		return err
	})
}

package llm

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// program is the server of a provider, as an admin has put it. Its arguments and environment are sealed, at scriptPath.
type program struct {
	ID           string              `json:"id"` // llmhost.Provider.Program
	Owner        jobs.Owner          `json:"owner"`
	Spec         *v1.JobSpec         `json:"spec"`
	Needs        scheduler.Resources `json:"needs"`
	Port         uint32              `json:"port"`
	Path         string              `json:"path"`
	Idle         time.Duration       `json:"idle"`
	AlwaysOn     bool                `json:"always_on,omitempty"`
	StartTimeout time.Duration       `json:"start_timeout"`
}

func scriptPath(key string) string { return "llm/program/" + key }

// sameJob reports whether the job of p can serve for q. Either may be nil.
func (p *program) sameJob(q *program) bool {
	return p != nil && q != nil && p.ID == q.ID && p.Owner == q.Owner && proto.Equal(p.Spec, q.Spec)
}

func (p *program) api() *v1.LLMProgram {
	return &v1.LLMProgram{
		Spec: p.Spec, Port: p.Port, Path: p.Path, Idle: durationpb.New(p.Idle), AlwaysOn: p.AlwaysOn, StartTimeout: durationpb.New(p.StartTimeout),
	}
}

// acceptProgram checks the program of a request as a job of the caller, and adds it to p.
func (s *server) acceptProgram(ctx context.Context, p *putting, req *v1.LLMProgram) (err error) {
	prog := &program{
		ID: rand.Text(), Spec: proto.CloneOf(req.GetSpec()), Port: req.GetPort(), Path: cmp.Or(req.GetPath(), llmhost.DefaultPath),
		Idle: llmhost.DefaultIdle, AlwaysOn: req.GetAlwaysOn(), StartTimeout: cmp.Or(req.GetStartTimeout().AsDuration(), llmhost.DefaultStartTimeout),
	}
	if req.GetIdle() != nil {
		prog.Idle = req.GetIdle().AsDuration()
	}
	// Each start is a new job, so that it is admitted again and happens only while the program is needed.
	prog.Spec.Herd, prog.Spec.NoRequeue = p.Herd, true
	if prog.Owner, prog.Needs, err = s.jobs.Accept(ctx, prog.Spec, req.GetScript()); err != nil {
		return err
	}
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	script, scriptErr := proto.Marshal(req.GetScript())
	h, _, hostingErr := hostings.Get(v, p.key())
	before, _, err := s.h.Secrets.Own(v, scriptPath(p.key()))
	if err := cmp.Or(scriptErr, hostingErr, err); err != nil {
		return err
	}
	if old := h.Program; old != nil && bytes.Equal(script, before) && old.Spec.WorkDir == prog.Spec.WorkDir && old.Spec.Container == prog.Spec.Container {
		prog.ID = old.ID
	}
	p.Runs, p.Program, p.StartTimeout = prog, prog.ID, prog.StartTimeout
	p.URL = fmt.Sprintf("http://localhost:%d%s", prog.Port, prog.Path)
	p.Script, err = s.h.Secrets.Seal(v, scriptPath(p.key()), script)
	return err
}

// setProgram gives a provider the program of p, or none. It cancels a job that does not fit any more.
func (c commands) setProgram(tx *barn.Tx, m barn.Meta, p putting) error {
	h, ok, err := hostings.Get(tx, p.key())
	if err != nil || !ok && p.Runs == nil {
		return err
	}
	if !h.Program.sameJob(p.Runs) {
		if err := c.stopJob(tx, m, &h); err != nil {
			return err
		}
	}
	h.Herd, h.Name, h.Program = p.Herd, p.Name, p.Runs
	h.forgetFailures() // the admin may have mended the cause
	for run, u := range h.Runs {
		if !u.Waits.IsZero() {
			u.Waits = m.Time
			h.Runs[run] = u
		}
	}
	if p.Runs == nil {
		secrets.Detach(tx, scriptPath(p.key()))
	} else if err := cmp.Or(identity.MaySeal(tx, p.Script.Box), secrets.Attach(tx, m, p.Script)); err != nil {
		return err
	}
	return h.save(tx)
}

// prepareJob admits the next job of a program.
func (s *server) prepareJob(v barn.View, h *hosting) ([]byte, error) {
	data, _, err := s.h.Secrets.Own(v, scriptPath(h.key()))
	if err != nil {
		return nil, err
	}
	script := &v1.JobScript{}
	if err := proto.Unmarshal(data, script); err != nil {
		return nil, errs.E(errs.Corrupt, "read the program of provider "+h.Name, "%w", err)
	}
	return s.jobs.Prepare(v, h.Program.Owner, h.Program.Spec, script)
}

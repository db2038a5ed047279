package machines

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/rollouts"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdAllow  = "machines.allow_program"
	cmdForbid = "machines.forbid_program"
	cmdRevoke = "machines.revoke_program"
)

// programs is the allow-list of boot programs for attesting machines, keyed by digest.
const programs barn.Table[program] = "/bootprograms/"

// revoked holds the programs that can never be allowed again, keyed by digest. It requires state version 4.
const revoked barn.Table[program] = "/revokedprograms/"

type program struct {
	Digest  string `json:"digest"`
	Name    string `json:"name,omitempty"`
	Revoked bool   `json:"revoked,omitempty"`
}

func (p program) message() *v1.BootProgram {
	return &v1.BootProgram{Digest: p.Digest, Name: p.Name, Revoked: p.Revoked}
}

func registerPrograms(reg *barn.Registry) {
	reg.Handle(cmdAllow, 1, barn.JSONHandler(allow))
	reg.Handle(cmdForbid, 1, barn.JSONHandler(forbid))
	reg.Handle(cmdRevoke, 1, barn.JSONHandler(revoke))
}

func allow(tx *barn.Tx, _ barn.Meta, p program) (any, error) {
	tx.Audit(map[string]string{"digest": p.Digest, "name": p.Name})
	if _, found, err := revoked.Get(tx, p.Digest); err != nil {
		return nil, err
	} else if found {
		return nil, errs.E(errs.Denied, "allow program", "%s is revoked", p.Digest).WithHint("sign a newer image")
	}
	return nil, programs.Put(tx, p.Digest, p)
}

func revoke(tx *barn.Tx, _ barn.Meta, digest string) (program, error) {
	tx.Audit(map[string]string{"digest": digest})
	if p, found, err := revoked.Get(tx, digest); err != nil || found {
		return p, err
	}
	p, _, err := programs.Get(tx, digest)
	if err != nil {
		return p, err
	}
	p.Digest, p.Revoked = digest, true
	programs.Delete(tx, digest)
	if err := revoked.Put(tx, digest, p); err != nil {
		return p, err
	}
	return p, rollouts.CancelSigned(tx)
}

func forbid(tx *barn.Tx, _ barn.Meta, digest string) (program, error) {
	tx.Audit(map[string]string{"digest": digest})
	p, found, err := programs.Get(tx, digest)
	if err == nil && !found {
		err = errs.E(errs.NotFound, "forbid program", "%s is not an allowed program", digest).WithHint("list the allowed programs with `runink node allow`")
	}
	programs.Delete(tx, digest)
	return p, err
}

// AllowProgram implements MachineService.
func (m *server) AllowProgram(ctx context.Context, req *v1.AllowProgramRequest) (*v1.BootProgram, error) {
	p := program{Digest: req.GetDigest(), Name: req.GetName()}
	return p.message(), m.h.Propose(ctx, cmdAllow, p, req.GetRequestId(), nil)
}

// ForbidProgram implements MachineService.
func (m *server) ForbidProgram(ctx context.Context, req *v1.ForbidProgramRequest) (*v1.BootProgram, error) {
	var p program
	command := cmdForbid
	if req.GetRevoke() {
		command = cmdRevoke
	}
	err := m.h.Propose(ctx, command, req.GetDigest(), req.GetRequestId(), &p)
	return p.message(), err
}

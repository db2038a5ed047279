package machines

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/tpm"
	"github.com/runink/runink/internal/trust/tpm/evidence"
)

const (
	opAttest = "attest"
	// challengeTTL is how long a machine has to respond to a challenge. It is long enough for a slow TPM to generate
	// its endorsement key.
	challengeTTL = 2 * time.Minute
	// lockedReportTTL is how long a report of a locked disk remains valid. The machine repeats the report every
	// minute.
	lockedReportTTL = 150 * time.Second
)

// challenge is the state that the leader keeps until a machine responds.
type challenge struct {
	id, mac string
	key     []byte // the attestation key
	locked  tpm.Locked
}

func hashOf(secret []byte) string {
	sum := sha256.Sum256(secret)
	return string(sum[:])
}

// attestResult is the result of a machine's last attestation. It is recorded only for a response with the correct
// secret, so another machine cannot forge it.
type attestResult struct {
	attestedAt time.Time
	mac        string
	locked     tpm.Locked
	err        error
}

func (o attestResult) describe(m *v1.Machine, alive bool) {
	m.LastSeen, m.Mac = apiclient.Timestamp(o.attestedAt), o.mac
	switch {
	case alive: // the problem has been resolved
	case o.locked != "" && time.Since(o.attestedAt) > lockedReportTTL: // the machine was unlocked or powered off
	case o.locked != "":
		m.Problem, m.NextStep = o.locked.Error(), "check the machine's console, which shows the `runink node unlock` command to run or the node that owns the disk"
	case o.err != nil:
		m.Problem, m.NextStep = o.err.Error(), errs.HintOf(o.err)
	}
}

func notAdmitted(id string) error {
	return errs.E(errs.NotFound, opAttest, "this machine is not admitted").WithHint("runink node admit %s --node NAME", id)
}

// Challenge implements MachineService.
func (m *server) Challenge(ctx context.Context, req *v1.ChallengeRequest) (*v1.ChallengeResponse, error) {
	now, sourceAddr := time.Now(), service.RemoteOf(ctx)
	if !m.attestAttempts.Allow(sourceAddr, now) {
		return nil, errs.E(errs.Exhausted, opAttest, "too many attempts from this address").WithHint("try again in a few seconds")
	}
	secret, resp, err := evidence.Challenge(req)
	if err != nil {
		return nil, err
	}
	c := challenge{id: tpm.Fingerprint(req.GetEndorsementKey()), key: req.GetAttestationKey(), locked: tpm.Locked(req.GetLocked())}
	if req.GetMac() != "" {
		if c.mac, err = identity.ParseMAC(req.GetMac()); err != nil {
			return nil, err
		}
	}
	v, err := m.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	_, admitted, err := identity.FindMachine(v, c.id, "")
	if err != nil {
		return nil, err
	}
	if !admitted {
		if err := m.pending.record(identity.Machine{ID: c.id, MAC: c.mac, Locked: req.GetLocked(), Disks: req.GetDisks()}, sourceAddr, now); err != nil {
			return nil, err
		}
		return nil, notAdmitted(c.id)
	}
	m.challenges.put(hashOf(secret), c, now, m.h.TimeScale.Apply(challengeTTL))
	return resp, nil
}

// Attest implements MachineService.
func (m *server) Attest(ctx context.Context, req *v1.AttestRequest) (resp *v1.AttestResponse, err error) {
	v, err := m.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c, ok := m.challenges.take(hashOf(req.GetSecret()), now)
	if ok {
		resp, err = m.verifyAttestation(ctx, v, c, req)
		m.attestResults.put(c.id, attestResult{attestedAt: now, mac: c.mac, locked: c.locked, err: err}, now, identity.PendingTTL)
	} else {
		err = errs.E(errs.Invalid, opAttest, "no pending challenge matches this response; it was replayed or arrived too late").WithField("secret").
			WithHint("request a new challenge; nodes do this automatically")
	}
	if err != nil {
		m.h.Rejections.Add(v.Index(), service.RemoteOf(ctx), identity.CmdMachineAttest, map[string]string{"machine": c.id}, err.Error())
	}
	return resp, err
}

// verifyAttestation checks the attestation of a machine that has proved its TPM identity, and builds the response.
func (m *server) verifyAttestation(ctx context.Context, v barn.View, c challenge, req *v1.AttestRequest) (*v1.AttestResponse, error) {
	booted, err := evidence.Verify(c.key, req)
	if err != nil {
		return nil, err
	}
	for _, digest := range booted {
		if _, allowed, err := programs.Get(v, digest); err != nil {
			return nil, err
		} else if !allowed {
			return nil, errs.E(errs.Denied, opAttest, "the machine booted a program that is not allowed: %s", digest).
				WithHint("boot an allowed image or, if you trust the program, run `runink node allow FILE`")
		}
	}
	rec, admitted, err := identity.FindMachine(v, c.id, "")
	switch {
	case err != nil:
		return nil, err
	case !admitted:
		return nil, notAdmitted(c.id)
	case req.GetRole() != rec.Role, req.GetNode() != "" && req.GetNode() != rec.Node:
		return nil, errs.E(errs.Denied, opAttest, "the machine is admitted as %s %s, but booted with role %q and name %q", rec.Role, rec.Node, req.GetRole(), req.GetNode()).
			WithHint("correct its kernel arguments, or run `runink node forget %s` and admit it again", rec.ID)
	}
	args, err := installArgs(rec.Install, rec.Wipe)
	if err != nil {
		return nil, err
	}
	resp := &v1.AttestResponse{Words: append(args, nodecfg.Prefix+"node="+rec.Node)}
	if req.GetNodeKey() == "" {
		return resp, nil
	}
	if revocation, revoked, err := identity.Revoked(v, req.GetNodeKey()); err != nil {
		return nil, err
	} else if revoked {
		return nil, errs.E(errs.Denied, opAttest, "the node's key was revoked: %s", revocation.Reason).WithField(apiclient.FieldRevoked).
			WithHint("a worker generates a new key automatically; any other node needs an empty state disk")
	}
	if !m.tokenRates.Allow(rec.ID, time.Now()) {
		return nil, errs.E(errs.Exhausted, opAttest, "the machine keeps attesting without joining").WithHint("check the machine's console for the cause")
	}
	t := identity.Token{Machine: rec.ID, Key: req.GetNodeKey(), Expires: time.Now().Add(identity.MaxTokenLife / 2)}
	seed := make([]byte, 32)
	rand.Read(seed)
	resp.Ticket, t.ID, t.Hash = identity.TokenText(seed)
	if err := m.h.ProposeAs(ctx, rec.ID, identity.CmdMachineAttest, identity.MachineAttest{Ticket: t, Programs: booted}, "", nil); err != nil {
		return nil, err
	}
	return resp, nil
}

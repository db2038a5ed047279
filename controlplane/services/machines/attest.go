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
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/tpm"
	"github.com/runink/runink/internal/tpm/evidence"
)

const (
	opAttest = "attest"
	// challengeLife leaves a slow TPM the time to make its endorsement key.
	challengeLife = 2 * time.Minute
	// lockedLife is how long the report of a locked disk counts. The machine repeats it every minute.
	lockedLife = 150 * time.Second
)

// challenge is what the leader remembers until a machine answers.
type challenge struct {
	id, mac string
	key     []byte // the attestation key
	locked  tpm.Locked
}

func hashOf(secret []byte) string {
	sum := sha256.Sum256(secret)
	return string(sum[:])
}

// outcome is how a machine's last attestation went. Only an answer with the right secret sets it, so a stranger cannot.
type outcome struct {
	at      time.Time
	mac     string
	locked  tpm.Locked
	refusal error
}

func (o outcome) describe(m *v1.Machine, alive bool) {
	m.LastSeen, m.Mac = stamp(o.at), o.mac
	switch {
	case alive: // the problem is past
	case o.locked != "" && time.Since(o.at) > lockedLife: // it was unlocked, or is off
	case o.locked != "":
		m.Problem, m.NextStep = o.locked.Error(), "follow its console, which shows the command `runink node unlock` or whose disk it is"
	case o.refusal != nil:
		m.Problem, m.NextStep = o.refusal.Error(), errs.HintOf(o.refusal)
	}
}

func notAdmitted(id string) error {
	return errs.E(errs.NotFound, opAttest, "this machine is not admitted").WithHint("runink node admit %s --node NAME", id)
}

// Challenge implements MachineService.
func (m *server) Challenge(ctx context.Context, req *v1.ChallengeRequest) (*v1.ChallengeResponse, error) {
	now, from := time.Now(), service.RemoteOf(ctx)
	if !m.tries.Allow(from, now) {
		return nil, errs.E(errs.Exhausted, opAttest, "this address tries too often").WithHint("try again in a few seconds")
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
		if err := m.pending.see(identity.Machine{ID: c.id, MAC: c.mac, Locked: req.GetLocked(), Disks: req.GetDisks()}, from, now); err != nil {
			return nil, err
		}
		return nil, notAdmitted(c.id)
	}
	m.challenges.put(hashOf(secret), c, now, m.h.Scaled(challengeLife))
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
		resp, err = m.judge(ctx, v, c, req)
		m.outcomes.put(c.id, outcome{at: now, mac: c.mac, locked: c.locked, refusal: err}, now, identity.PendingLife)
	} else {
		err = errs.E(errs.Invalid, opAttest, "no challenge waits for this answer: it is replayed or late").WithField("secret").
			WithHint("ask for a new challenge; a node does that by itself")
	}
	if err != nil {
		m.h.Away.Add(v.Index(), service.RemoteOf(ctx), identity.CmdMachineAttest, map[string]string{"machine": c.id}, err.Error())
	}
	return resp, err
}

// judge answers a machine that has proved which TPM it has.
func (m *server) judge(ctx context.Context, v barn.View, c challenge, req *v1.AttestRequest) (*v1.AttestResponse, error) {
	booted, err := evidence.Verify(c.key, req)
	if err != nil {
		return nil, err
	}
	for _, digest := range booted {
		if _, allowed, err := programs.Get(v, digest); err != nil {
			return nil, err
		} else if !allowed {
			return nil, errs.E(errs.Denied, opAttest, "the machine has booted a program that is not allowed: %s", digest).
				WithHint("boot an allowed image; or, if the program is yours, run `runink node allow FILE`")
		}
	}
	rec, admitted, err := identity.FindMachine(v, c.id, "")
	switch {
	case err != nil:
		return nil, err
	case !admitted:
		return nil, notAdmitted(c.id)
	case req.GetRole() != rec.Role, req.GetNode() != "" && req.GetNode() != rec.Node:
		return nil, errs.E(errs.Denied, opAttest, "the machine is admitted as %s %s, and has booted with role %q and name %q", rec.Role, rec.Node, req.GetRole(), req.GetNode()).
			WithHint("correct its kernel arguments; or run `runink node forget %s` and admit it again", rec.ID)
	}
	words, err := installWords(rec.Install, rec.Wipe)
	if err != nil {
		return nil, err
	}
	resp := &v1.AttestResponse{Words: append(words, nodecfg.Prefix+"node="+rec.Node)}
	if req.GetNodeKey() == "" {
		return resp, nil
	}
	if gone, revoked, err := identity.Revoked(v, req.GetNodeKey()); err != nil {
		return nil, err
	} else if revoked {
		return nil, errs.E(errs.Denied, opAttest, "the node's key was revoked: %s", gone.Why).WithField(apiclient.FieldRevoked).
			WithHint("a worker makes a new one by itself; any other node needs an empty state disk")
	}
	if !m.boots.Allow(rec.ID, time.Now()) {
		return nil, errs.E(errs.Exhausted, opAttest, "the machine attests again and again, and does not join").WithHint("its console says why")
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

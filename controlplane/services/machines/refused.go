package machines

import (
	"context"
	"crypto/x509"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
)

// refusedTTL is how long the leader remembers a refused worker, which asks at least once a minute.
const refusedTTL = 3 * time.Minute

// refusedWorker has a certificate of this cluster for a key of which there is no record. A recovery has lost its join.
//
// The certificate alone must not bring the worker back: the recovery may have lost its removal too, and the lost
// control nodes' disks can still issue certificates.
type refusedWorker struct {
	name, key     string
	address       string
	machine, uuid string    // as in v1.CheckNodeRequest
	issued        time.Time // its certificate is no newer than this
	authority     string    // fingerprint of the certificate's CA
}

// CheckNode implements MachineService. The read is linearizable, because the answer can make a node reboot.
func (m *server) CheckNode(ctx context.Context, req *v1.CheckNodeRequest) (*v1.CheckNodeResponse, error) {
	if !m.attestAttempts.Allow(service.RemoteOf(ctx), time.Now()) {
		return nil, errs.E(errs.Exhausted, "check node", "too many attempts from this address").WithHint("try again in a few seconds")
	}
	v, err := m.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	w, err := identifyWorker(v, req)
	if err != nil {
		return nil, err
	}
	resp, err := w.check(v)
	if err != nil || !resp.Unknown {
		return resp, err
	}
	w.address = service.RemoteOf(ctx)
	m.refused.put(w.key, w, time.Now(), m.h.TimeScale.Apply(refusedTTL))
	if ticket, ok := m.tickets.get(w.key, time.Now()); ok {
		resp.Ticket = ticket
	}
	return resp, nil
}

func (m *server) lostKeys(node string) (keys []string) {
	for _, w := range m.refused.values(time.Now()) {
		if w.name == node {
			keys = append(keys, w.key)
		}
	}
	return keys
}

// identifyWorker ignores expiry and revoked CAs, because a refused worker cannot renew its certificate.
func identifyWorker(v barn.View, req *v1.CheckNodeRequest) (w refusedWorker, err error) {
	c, _, err := identity.ReadCluster(v)
	if err != nil {
		return w, err
	}
	authorities, err := pki.ParseChain(c.Chain)
	if err != nil {
		return w, err
	}
	chain, err := pki.ParseChain(req.GetChain())
	if err != nil {
		return w, err
	}
	id, err := pki.VerifyAny(chain, pki.Roots(authorities), x509.ExtKeyUsageClientAuth, time.Time{})
	if err != nil {
		return w, err
	}
	if id.Kind != pki.Node || id.Control {
		return w, errs.E(errs.Invalid, "check node", "%s is not a worker", id).WithField("chain")
	}
	w = refusedWorker{
		name: id.Name, key: pki.CertFingerprint(chain[0]), authority: pki.AuthorityOf(chain),
		issued: chain[0].NotBefore.Add(pki.Backdate + time.Second), // certificates have whole seconds
	}
	if req.GetMachine() != "" {
		if w.machine, err = identity.ParseMachine(req.GetMachine()); err != nil {
			return w, err
		}
	}
	if w.uuid, err = identity.ParseUUID(req.GetUuid()); err != nil {
		return w, err
	}
	return w, apiclient.VerifyCheckNode(req, chain[0])
}

func (w refusedWorker) check(v barn.View) (*v1.CheckNodeResponse, error) {
	if _, revoked, err := identity.Revoked(v, w.key); revoked || err != nil {
		return &v1.CheckNodeResponse{Revoked: revoked}, err
	}
	if n, _, err := identity.ReadNode(v, w.name); n.Key == w.key || err != nil {
		return &v1.CheckNodeResponse{}, err
	}
	if rec, _, err := identity.FindMachine(v, w.machine, w.uuid); rec.Node == w.name || err != nil {
		return &v1.CheckNodeResponse{Unknown: true, Admitted: true}, err
	}
	// A removal cannot revoke a key that the cluster has never seen.
	removed, err := identity.RemovedSince(v, w.name, w.issued)
	return &v1.CheckNodeResponse{Revoked: removed, Unknown: !removed}, err
}

// Readmit implements MachineService. If the leader changes before the worker has fetched its ticket, the worker is
// reported again.
func (m *server) Readmit(ctx context.Context, req *v1.ReadmitNodeRequest) (*v1.ReadmitNodeResponse, error) {
	const op = "readmit node"
	v, err := m.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	w, ok := m.refused.get(req.GetKey(), time.Now())
	machines, err := identity.MachinesOf(v, req.GetName())
	switch {
	case err != nil:
		return nil, err
	case !ok || w.name != req.GetName():
		return nil, errs.E(errs.NotFound, op, "no worker %s with this key is asking to return", req.GetName()).WithField("key").
			WithHint("start the worker, and wait until `runink doctor` lists it")
	case m.runs.Alive(w.name):
		return nil, errs.E(errs.Conflict, op, "node %s is connected", w.name).WithField("name").WithHint("runink node get %s", w.name)
	case identity.IsTPM(w.machine), slices.ContainsFunc(machines, hasTPM):
		return nil, errs.E(errs.Conflict, op, "node %s must join with its TPM", w.name).WithField("name").WithHint("runink node machines")
	}
	if state, err := w.check(v); err != nil {
		return nil, err
	} else if state.Revoked {
		return nil, errs.E(errs.Conflict, op, "node %s was removed or replaced", w.name).WithField("name").WithHint("join it with an empty state disk and a token")
	}
	credential, err := m.h.Credential(ctx, identity.TokenText, "readmission", req.GetRequestId())
	if err != nil {
		return nil, err
	}
	t := identity.Token{
		ID: credential.ID, Hash: credential.Hash, Node: w.name, Role: string(nodecfg.RoleWorker), Key: w.key,
		Expires: time.Now().Add(identity.MaxTokenLife / 2),
	}
	if err := m.h.Propose(ctx, identity.CmdTokenCreate, identity.TokenCreate{Token: t}, req.GetRequestId(), &t); err != nil {
		return nil, err
	}
	ticket, err := credential.Text(op, t.ID)
	if err != nil {
		return nil, err
	}
	m.tickets.put(w.key, ticket, time.Now(), time.Until(t.Expires))
	return &v1.ReadmitNodeResponse{}, nil
}

func hasTPM(m identity.Machine) bool { return identity.IsTPM(m.ID) }

// Checks implements service.Checker.
func (m *server) Checks() []service.Check {
	return []service.Check{{Name: "refused nodes", Run: m.checkRefused}}
}

func (m *server) checkRefused(_ context.Context, v barn.View) (problems []*v1.HealthProblem, err error) {
	workers := m.refused.values(time.Now())
	if len(workers) == 0 {
		return nil, nil
	}
	machines, err := identity.Machines(v)
	if err != nil {
		return nil, err
	}
	c, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	for _, w := range workers {
		state, err := w.check(v)
		if err != nil {
			return nil, err
		}
		if state.Unknown && !m.runs.Alive(w.name) {
			problems = append(problems, w.problem(state.Admitted, machines, c.Revoked))
		}
	}
	return problems, nil
}

// conflictsWith reports whether an admission is in the way of a worker that is not admitted.
func (w refusedWorker) conflictsWith(rec identity.Machine) bool {
	if rec.Node != w.name {
		return rec.ID == w.machine || rec.ID == w.uuid
	}
	return hasTPM(rec) || w.machine != "" && !identity.IsTPM(w.machine)
}

func (w refusedWorker) problem(admitted bool, machines []identity.Machine, revokedCAs []string) *v1.HealthProblem {
	p := &v1.HealthProblem{
		Severity: health.Critical, Node: w.name, Subject: w.key,
		Reason: w.name + " at " + w.address + " is refused, because a recovery has lost its join",
		Advice: "keep it out with `runink node remove " + w.name + "`; or, if the machine is yours, run",
	}
	machine, key := w.machine, w.key
	// `cluster bootstrap --from` revokes the CA, because anyone with a lost control node's disk can use it.
	if slices.Contains(revokedCAs, w.authority) {
		machine, key = "MACHINE", "FINGERPRINT"
		p.Severity = health.Warning
		p.Reason += "; its CA was revoked, so it may be an impostor"
		p.Advice = "if the machine is yours, take the missing value from the machine itself, and run"
	}
	switch conflict := slices.IndexFunc(machines, w.conflictsWith); {
	case admitted && identity.IsTPM(w.machine):
		p.Severity = health.Warning
		p.Advice = "it attests again by itself; if it stays away, see why with"
		p.Command = "runink node machines"
	case admitted:
		p.Severity = health.Warning
		p.Advice = "it reboots by itself once its boot server works; a boot server whose API key was lost too needs a new one"
	case conflict >= 0:
		rec := machines[conflict]
		p.Reason += ", and " + rec.ID + " is admitted as " + rec.Node
		p.Advice = "if that admission is outdated, first run"
		p.Command = "runink node forget " + rec.ID
	case w.machine == "":
		p.Command = "runink node readmit " + w.name + " " + key
	default:
		p.Command = "runink node admit " + machine + " --node " + w.name
	}
	return p
}

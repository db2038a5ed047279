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
	name, key string
	address   string
	mac       string // empty unless the worker is diskless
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
	machines, err := identity.MachinesOf(v, w.name)
	resp.Admitted = len(machines) > 0
	return resp, err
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
	w = refusedWorker{name: id.Name, key: pki.CertFingerprint(chain[0])}
	if req.GetMac() != "" {
		w.mac, err = identity.ParseMAC(req.GetMac())
	}
	return w, err
}

func (w refusedWorker) check(v barn.View) (*v1.CheckNodeResponse, error) {
	if _, revoked, err := identity.Revoked(v, w.key); revoked || err != nil {
		return &v1.CheckNodeResponse{Revoked: revoked}, err
	}
	n, _, err := identity.ReadNode(v, w.name)
	return &v1.CheckNodeResponse{Unknown: n.Key != w.key}, err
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
	case slices.ContainsFunc(machines, hasTPM):
		return nil, errs.E(errs.Conflict, op, "node %s must join with its TPM", w.name).WithField("name").WithHint("runink node machines")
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
	byNode := map[string][]identity.Machine{}
	for _, rec := range machines {
		byNode[rec.Node] = append(byNode[rec.Node], rec)
	}
	for _, w := range workers {
		state, err := w.check(v)
		if err != nil {
			return nil, err
		}
		if state.Unknown && !m.runs.Alive(w.name) {
			problems = append(problems, w.problem(byNode[w.name]))
		}
	}
	return problems, nil
}

func (w refusedWorker) problem(machines []identity.Machine) *v1.HealthProblem {
	p := &v1.HealthProblem{
		Severity: health.Critical, Node: w.name, Subject: w.key,
		Reason: w.name + " at " + w.address + " is refused, because a recovery has lost its join",
		Advice: "if the machine is yours, and was not removed since, run",
	}
	switch {
	case slices.ContainsFunc(machines, hasTPM):
		p.Severity = health.Warning
		p.Advice = "it attests again by itself; if it stays away, see why with"
		p.Command = "runink node machines"
	case w.mac == "":
		p.Command = "runink node readmit " + w.name + " " + w.key
	case len(machines) == 0:
		p.Command = "runink node admit " + w.mac + " --node " + w.name
	default:
		p.Severity = health.Warning
		p.Advice = "it reboots by itself once its boot server works; a boot server whose API key was lost too needs a new one"
	}
	return p
}

// Package machines implements MachineService, which admits machines that boot from the network or join by TPM
// attestation.
package machines

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/nodes"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/tpm"
)

// Service defines MachineService.
func Service() service.Definition {
	operators := service.AtLeast(service.Operator)
	return service.Definition{
		Desc: &v1.MachineService_ServiceDesc,
		REST: v1.RegisterMachineServiceHandler,
		Rules: map[string]service.Rule{
			v1.MachineService_List_FullMethodName:   {Allow: operators},
			v1.MachineService_Admit_FullMethodName:  {Allow: operators},
			v1.MachineService_Forget_FullMethodName: {Allow: operators},
			v1.MachineService_Boot_FullMethodName:   {Allow: []service.Role{service.Netboot, service.Control, service.Operator}},

			v1.MachineService_GetTrust_FullMethodName:  {Allow: []service.Role{service.Netboot, service.Control, service.Operator}, Route: service.ToAny},
			v1.MachineService_CheckNode_FullMethodName: {Allow: []service.Role{service.Anonymous}},
			v1.MachineService_Readmit_FullMethodName:   {Allow: operators},

			v1.MachineService_Challenge_FullMethodName:     {Allow: []service.Role{service.Anonymous}},
			v1.MachineService_Attest_FullMethodName:        {Allow: []service.Role{service.Anonymous}},
			v1.MachineService_AllowProgram_FullMethodName:  {Allow: operators},
			v1.MachineService_ForbidProgram_FullMethodName: {Allow: operators},
		},
		Commands: registerPrograms,
		Restoring: func(backup *barn.Tx, current barn.View) {
			backup.ReplaceAll(current, string(programs))
			backup.ReplaceAll(current, string(revoked))
		},
		New: func(h *service.Host, r *runs.Manager) any {
			m := &server{h: h, runs: r, tokenRates: bounded.NewRates(0.1, 6), attestAttempts: bounded.NewRates(2, 40)}
			h.LostKeys = m.lostKeys
			return m
		},
	}
}

// server implements MachineService.
//
// Any host on a boot network can claim any MAC address and UUID. Requests from unknown machines therefore never
// create Raft entries. An admitted machine gets no join token while its node is alive, because a node with a live
// session cannot also be booting.
type server struct {
	v1.UnimplementedMachineServiceServer
	h    *service.Host
	runs *runs.Manager
	// tokenRates rate-limits the tokens issued to each admitted machine. Another host may be impersonating the machine,
	// and every token costs a Raft entry.
	tokenRates *bounded.Rates
	pending    pendingMachines

	attestAttempts *bounded.Rates         // attestation rate limits, by address
	challenges     ttlCache[challenge]    // keyed by the hash of the secret
	attestResults  ttlCache[attestResult] // keyed by TPM fingerprint

	refused ttlCache[refusedWorker] // keyed by the fingerprint of the worker's key
	tickets ttlCache[string]        // from Readmit, with the same keys
}

// List implements MachineService.
func (m *server) List(ctx context.Context, _ *v1.ListMachinesRequest) (*v1.ListMachinesResponse, error) {
	v, err := m.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	pending := m.pending.find("", now)
	stored, err := identity.Pending(v, now) // stored by release 0.1, or during an admission
	if err != nil {
		return nil, err
	}
	for _, rec := range stored {
		if !slices.ContainsFunc(pending, func(o identity.Machine) bool { return o.ID == rec.ID }) {
			pending = append(pending, rec)
		}
	}
	admitted, err := identity.Machines(v)
	if err != nil {
		return nil, err
	}
	out := &v1.ListMachinesResponse{}
	for _, rec := range append(pending, admitted...) {
		msg := machineMessage(rec)
		if o, ok := m.attestResults.get(rec.ID, now); ok && rec.Node != "" {
			o.describe(msg, m.runs.Alive(rec.Node))
		} else if rec.Locked != "" {
			attestResult{attestedAt: rec.LastSeen, mac: rec.MAC, locked: tpm.Locked(rec.Locked)}.describe(msg, false)
		}
		out.Machines = append(out.Machines, msg)
	}
	err = programs.Each(v, "", func(p program) bool {
		out.Programs = append(out.Programs, p.message())
		return true
	})
	if err != nil {
		return nil, err
	}
	err = revoked.Each(v, "", func(p program) bool {
		out.Revoked = append(out.Revoked, p.message())
		return true
	})
	return out, err
}

func machineMessage(rec identity.Machine) *v1.Machine {
	out := &v1.Machine{
		Id: rec.ID, State: "pending", Node: rec.Node, Role: rec.Role, Mac: rec.MAC, Uuid: rec.UUID, Firmware: rec.Firmware,
		FirstSeen: apiclient.Timestamp(rec.FirstSeen), LastSeen: apiclient.Timestamp(rec.LastSeen), Admitted: apiclient.Timestamp(rec.Admitted), Install: rec.Install, Wipe: rec.Wipe, Disks: rec.Disks,
	}
	if rec.Node != "" {
		out.State = "admitted"
	}
	return out
}

// Admit implements MachineService.
func (m *server) Admit(ctx context.Context, req *v1.AdmitMachineRequest) (*v1.Machine, error) {
	id, err := identity.ParseMachine(req.GetId())
	if err != nil {
		return nil, err
	}
	if _, err := installArgs(req.GetInstall(), req.GetWipe()); err != nil {
		return nil, err
	}
	// Before admitting a pending machine, store the MAC address, UUID and firmware that it reported. These details
	// belong in the machine's record, and they reveal whether the machine is already admitted under another ID.
	command, waiting := identity.CmdMachineAdmit, m.pending.find(id, time.Now())
	if identity.IsTPM(id) {
		command, waiting = identity.CmdMachinePin, nil
	} else if nodecfg.Role(req.GetRole()).Control() {
		return nil, errs.E(errs.Invalid, "admit machine", "a control node's join token must not be sent over the boot network").WithField("role").
			WithHint("admit the machine as a worker, or by its TPM")
	}
	for _, o := range waiting {
		seen := identity.MachineSeen{MAC: o.MAC, UUID: o.UUID, Firmware: o.Firmware}
		if err := m.h.Propose(ctx, identity.CmdMachineSeen, seen, "", nil); err != nil && !errors.Is(err, errs.Exhausted) {
			return nil, err
		}
	}
	var rec identity.Machine
	p := identity.MachineAdmit{ID: id, Node: req.GetNode(), Role: req.GetRole(), Install: req.GetInstall(), Wipe: req.GetWipe()}
	if err := m.h.Propose(ctx, command, p, req.GetRequestId(), &rec); err != nil {
		return nil, err
	}
	barn.AfterCommit(ctx, func() { m.pending.forget(id) })
	return machineMessage(rec), nil
}

// installArgs returns the additional kernel arguments that make a machine install itself, or nil if no disk is
// specified. Errors are of kind Invalid and name a field of the request.
func installArgs(disk, wipe string) ([]string, error) {
	if disk == "" && wipe == "" {
		return nil, nil
	}
	args, err := nodecfg.InstallArgs(disk, wipe)
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return nil, errs.E(errs.Invalid, "admit machine", "%w", e.Err).WithField(strings.TrimPrefix(e.Field, nodecfg.Prefix)).WithHint("%s", errs.HintOf(err))
	}
	if err != nil {
		return nil, err
	}
	for _, arg := range args {
		if key, v, _ := strings.Cut(arg, "="); strings.ContainsAny(v, `$|&'\`) {
			return nil, errs.E(errs.Invalid, "admit machine", "%q contains characters that the network boot loader would misinterpret", v).
				WithField(strings.TrimPrefix(key, nodecfg.Prefix)).WithHint("identify the disk by its wwn or its path")
		}
	}
	return args, nil
}

// Forget implements MachineService.
func (m *server) Forget(ctx context.Context, req *v1.ForgetMachineRequest) (*v1.ForgetMachineResponse, error) {
	id, err := identity.ParseMachine(req.GetId())
	if err != nil {
		return nil, err
	}
	wasPending := m.pending.forget(id)
	err = m.h.Propose(ctx, identity.CmdMachineForget, identity.MachineForget{ID: id}, req.GetRequestId(), nil)
	if err != nil && !(wasPending && errors.Is(err, errs.NotFound)) {
		return nil, err
	}
	return &v1.ForgetMachineResponse{}, nil
}

// Boot implements MachineService.
func (m *server) Boot(ctx context.Context, req *v1.BootMachineRequest) (*v1.BootMachineResponse, error) {
	const op = "boot machine"
	mac, err := identity.ParseMAC(req.GetMac())
	if err != nil {
		return nil, err
	}
	uuid, err := identity.ParseUUID(req.GetUuid())
	if err != nil {
		return nil, err
	}
	h := m.h
	v, err := h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.Unavailable, op, "the cluster is still bootstrapping").WithHint("try again in a moment")
	}
	rec, ok, err := identity.FindMachine(v, mac, uuid)
	if err != nil {
		return nil, err
	}
	if !ok {
		err := m.pending.record(identity.Machine{MAC: mac, UUID: uuid, Firmware: req.GetFirmware()}, accept.LimitKeyOfText(req.GetAddress()), time.Now())
		return &v1.BootMachineResponse{State: "pending", Id: mac, Cluster: c.Name}, err
	}
	out := &v1.BootMachineResponse{Id: rec.ID, Node: rec.Node, Role: rec.Role, Cluster: c.Name}
	if m.runs.Alive(rec.Node) {
		out.State = "alive"
		return out, nil
	}
	if rec.Install != "" && req.GetCannotInstall() {
		out.State = "install"
		return out, nil
	}
	if !m.tokenRates.Allow(rec.ID, time.Now()) {
		return nil, errs.E(errs.Exhausted, op, "machine %s is requesting join tokens too often", rec.ID).WithHint("wait ten seconds; if the machine is not rebooting this often, another host is impersonating it")
	}
	credential, err := m.h.Credential(ctx, identity.TokenText, "join token", req.GetRequestId())
	if err != nil {
		return nil, err
	}
	var t identity.Token
	if err := h.Propose(ctx, identity.CmdMachineBoot, identity.MachineBoot{
		MAC: mac, UUID: uuid, Firmware: req.GetFirmware(),
		Token: identity.Token{ID: credential.ID, Hash: credential.Hash, Expires: time.Now().Add(identity.MaxTokenLife).Truncate(time.Millisecond)},
	}, req.GetRequestId(), &t); err != nil {
		return nil, err
	}
	text, err := credential.Text(op, t.ID)
	if err != nil {
		return nil, err
	}
	if out.CommandLine, err = nodes.CommandLine(ctx, h, t, text); err != nil {
		return nil, err
	}
	install, err := installArgs(rec.Install, rec.Wipe)
	if err != nil {
		return nil, err
	}
	out.CommandLine = strings.Join(append([]string{out.CommandLine}, install...), " ")
	out.State, out.Node, out.Role, out.TokenId = "boot", t.Node, t.Role, t.ID
	return out, nil
}

// GetTrust implements MachineService.
func (m *server) GetTrust(ctx context.Context, _ *v1.GetTrustRequest) (*v1.GetTrustResponse, error) {
	v, err := m.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	c, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	out := &v1.GetTrustResponse{AuthorityChain: c.Chain, Revoked: c.Revoked, Generation: c.Generation}
	controls, err := identity.ControlNodes(v)
	for _, n := range controls {
		out.Addresses = append(out.Addresses, replica.APIAddresses(n)...)
	}
	return out, err
}

// Package machines serves MachineService, which admits machines that boot from the network or join by their TPM.
package machines

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/nodes"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/tpm"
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

			v1.MachineService_Challenge_FullMethodName:     {Allow: []service.Role{service.Anonymous}},
			v1.MachineService_Attest_FullMethodName:        {Allow: []service.Role{service.Anonymous}},
			v1.MachineService_AllowProgram_FullMethodName:  {Allow: operators},
			v1.MachineService_ForbidProgram_FullMethodName: {Allow: operators},
		},
		Commands: registerPrograms,
		Restoring: func(backup *barn.Tx, now barn.View) {
			service.Keep(backup, now, string(programs))
			service.Keep(backup, now, string(revoked))
		},
		New: func(h *service.Host, r *runs.Manager) any {
			return &server{h: h, runs: r, boots: bounded.NewRates(0.1, 6), tries: bounded.NewRates(2, 40)}
		},
	}
}

// server knows the machines that boot from the network.
//
// Whoever is on a boot network can claim any MAC address and UUID. So what an unknown
// machine causes is no entry, and what an admitted one gets is refused while the node it is
// lives: a machine that boots has no session.
type server struct {
	v1.UnimplementedMachineServiceServer
	h    *service.Host
	runs *runs.Manager
	// boots bounds how often an admitted machine gets a token: somebody else may ask in its name, and
	// each token is an entry.
	boots   *bounded.Rates
	pending pendingMachines

	tries      *bounded.Rates    // of attestations, by address
	challenges recent[challenge] // by the hash of their secret
	outcomes   recent[outcome]   // by TPM
}

// List implements MachineService.
func (m *server) List(ctx context.Context, _ *v1.ListMachinesRequest) (*v1.ListMachinesResponse, error) {
	v, err := m.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	pending := m.pending.find("", now)
	stored, err := identity.Pending(v, now) // by a control node of release 76f79f6, or when one was admitted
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
		if o, ok := m.outcomes.get(rec.ID, now); ok && rec.Node != "" {
			o.describe(msg, m.runs.Alive(rec.Node))
		} else if rec.Locked != "" {
			outcome{at: rec.Last, mac: rec.MAC, locked: tpm.Locked(rec.Locked)}.describe(msg, false)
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
		FirstSeen: stamp(rec.First), LastSeen: stamp(rec.Last), Admitted: stamp(rec.Admitted), Install: rec.Install, Wipe: rec.Wipe, Disks: rec.Disks,
	}
	if rec.Node != "" {
		out.State = "admitted"
	}
	return out
}

func stamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// Admit implements MachineService.
func (m *server) Admit(ctx context.Context, req *v1.AdmitMachineRequest) (*v1.Machine, error) {
	id, err := identity.ParseMachine(req.GetId())
	if err != nil {
		return nil, err
	}
	if _, err := installWords(req.GetInstall(), req.GetWipe()); err != nil {
		return nil, err
	}
	// What it said of itself belongs to its record, and tells whether it is another machine already.
	command, waiting := identity.CmdMachineAdmit, m.pending.find(id, time.Now())
	if identity.IsTPM(id) {
		command, waiting = identity.CmdMachinePin, nil
	} else if nodecfg.Role(req.GetRole()).Control() {
		return nil, errs.E(errs.Invalid, "admit machine", "a control node's token must not cross the boot network").WithField("role").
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
	m.pending.forget(id)
	return machineMessage(rec), nil
}

// installWords are what a machine's command line has, beside the rest, to install it: nil
// where no disk is named. Errors are of kind Invalid, with a field of the request.
func installWords(disk, wipe string) ([]string, error) {
	if disk == "" && wipe == "" {
		return nil, nil
	}
	words, err := nodecfg.InstallWords(disk, wipe)
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return nil, errs.E(errs.Invalid, "admit machine", "%w", e.Err).WithField(strings.TrimPrefix(e.Field, nodecfg.Prefix)).WithHint("%s", errs.HintOf(err))
	}
	if err != nil {
		return nil, err
	}
	for _, w := range words {
		if key, v, _ := strings.Cut(w, "="); strings.ContainsAny(v, `$|&'\`) {
			return nil, errs.E(errs.Invalid, "admit machine", "the program that boots machines from the network would read %q otherwise", v).
				WithField(strings.TrimPrefix(key, nodecfg.Prefix)).WithHint("name the disk by its wwn, or by its path")
		}
	}
	return words, nil
}

// Forget implements MachineService.
func (m *server) Forget(ctx context.Context, req *v1.ForgetMachineRequest) (*v1.ForgetMachineResponse, error) {
	id, err := identity.ParseMachine(req.GetId())
	if err != nil {
		return nil, err
	}
	waited := m.pending.forget(id)
	err = m.h.Propose(ctx, identity.CmdMachineForget, identity.MachineForget{ID: id}, req.GetRequestId(), nil)
	if err != nil && !(waited && errors.Is(err, errs.NotFound)) {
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
		return nil, errs.E(errs.Unavailable, op, "the cluster is being founded").WithHint("try again in a moment")
	}
	rec, ok, err := identity.FindMachine(v, mac, uuid)
	if err != nil {
		return nil, err
	}
	if !ok {
		err := m.pending.see(identity.Machine{MAC: mac, UUID: uuid, Firmware: req.GetFirmware()}, accept.ShareOfText(req.GetAddress()), time.Now())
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
	if !m.boots.Allow(rec.ID, time.Now()) {
		return nil, errs.E(errs.Exhausted, op, "machine %s asks for token after token", rec.ID).WithHint("it gets one in ten seconds; if it does not boot so often, somebody says he is it")
	}
	made, err := m.h.Credential(ctx, identity.TokenText, "join token", req.GetRequestId())
	if err != nil {
		return nil, err
	}
	var t identity.Token
	if err := h.Propose(ctx, identity.CmdMachineBoot, identity.MachineBoot{
		MAC: mac, UUID: uuid, Firmware: req.GetFirmware(),
		Token: identity.Token{ID: made.ID, Hash: made.Hash, Expires: time.Now().Add(identity.MaxTokenLife).Truncate(time.Millisecond)},
	}, req.GetRequestId(), &t); err != nil {
		return nil, err
	}
	text, err := made.Text(op, t.ID)
	if err != nil {
		return nil, err
	}
	if out.CommandLine, err = nodes.CommandLine(ctx, h, t, text); err != nil {
		return nil, err
	}
	install, err := installWords(rec.Install, rec.Wipe)
	if err != nil {
		return nil, err
	}
	out.CommandLine = strings.Join(append([]string{out.CommandLine}, install...), " ")
	out.State, out.Node, out.Role, out.TokenId = "boot", t.Node, t.Role, t.ID
	return out, nil
}

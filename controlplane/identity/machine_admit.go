package identity

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// MachineAdmit is the payload of CmdMachineAdmit and, for a TPM, of CmdMachinePin. ID must be in the form that
// ParseMachine returns.
type MachineAdmit struct {
	ID   string `json:"id"`
	Node string `json:"node"`
	Role string `json:"role"`
	// Install and Wipe are kernel argument values that nodecfg.InstallArgs accepts, or empty.
	Install string `json:"install,omitempty"`
	Wipe    string `json:"wipe,omitempty"`
}

// machineAdmit records which node a machine boots as. A node can have only one machine, because two machines with
// the same node name would keep replacing each other. Admitting the same machine as the same node again updates its
// installation disk.
func machineAdmit(tx *barn.Tx, m barn.Meta, p MachineAdmit) (Machine, error) {
	const op = "admit machine"
	detail := map[string]string{"machine": p.ID, "node": p.Node, "role": p.Role}
	if p.Install != "" {
		detail["install"] = p.Install
	}
	if p.Wipe != "" {
		detail["wipe"] = p.Wipe
	}
	tx.Audit(detail)
	names := func(o Machine) []string { return []string{o.ID, o.Node, o.MAC, o.UUID} }
	all, err := barn.Finder[Machine]{Prefix: machinePrefix, Terms: names}.Find(tx, p.ID, p.Node)
	if err != nil {
		return Machine{}, err
	}
	rec := Machine{ID: p.ID, FirstSeen: m.Time}
	pending, err := barn.List[Machine](tx, pendingPrefix)
	if err != nil {
		return Machine{}, err
	}
	matches := 0
	for _, o := range pending {
		if o.MAC == p.ID || o.UUID == p.ID {
			rec, matches = o, matches+1
		}
	}
	for _, o := range all {
		switch {
		case o.ID == p.ID && o.Node == p.Node && o.Role == p.Role:
			if o.Install == p.Install && o.Wipe == p.Wipe {
				return o, nil
			}
			o.Install, o.Wipe = p.Install, p.Wipe
			return o, barn.Put(tx, machinePrefix+o.ID, o)
		case o.ID == p.ID:
			return o, errs.E(errs.Conflict, op, "machine %s is already admitted as node %s", o.ID, o.Node).WithField("id").WithHint("runink node forget %s", o.ID)
		case o.UUID == p.ID, o.MAC == p.ID && (rec.UUID == "" || rec.UUID == o.UUID): // unless the NIC was moved to a different machine
			return o, errs.E(errs.Conflict, op, "this machine is already admitted as node %s, with ID %s", o.Node, o.ID).WithField("id").WithHint("runink node forget %s", o.ID)
		case o.Node == p.Node && IsTPM(o.ID) == IsTPM(p.ID):
			return o, errs.E(errs.Conflict, op, "node %s is already assigned to machine %s", o.Node, o.ID).WithField("node").
				WithHint("choose another name, or remove the other machine first: runink node forget %s", o.ID)
		}
	}
	n, ok, err := ReadNode(tx, p.Node)
	if err != nil {
		return Machine{}, err
	}
	if ok && n.Role != p.Role {
		return Machine{}, errs.E(errs.Conflict, op, "node %s already exists with role %s", n.Name, n.Role).WithField("node").WithHint("choose another name")
	}
	if matches > 1 {
		return Machine{}, errs.E(errs.Conflict, op, "%d machines report the UUID %s", matches, p.ID).WithField("id").WithHint("admit them by their MAC addresses")
	}
	if matches == 1 {
		if admitted, ok, err := FindMachine(tx, rec.MAC, rec.UUID); err != nil || ok {
			if err != nil {
				return Machine{}, err
			}
			return admitted, errs.E(errs.Conflict, op, "this machine is already admitted as node %s, with ID %s", admitted.Node, admitted.ID).WithField("id").WithHint("runink node forget %s", admitted.ID)
		}
		tx.Delete(pendingPrefix + rec.MAC)
	}
	rec.ID, rec.Node, rec.Role, rec.Admitted, rec.By = p.ID, p.Node, p.Role, m.Time, m.Principal
	rec.Install, rec.Wipe = p.Install, p.Wipe
	return rec, barn.Put(tx, machinePrefix+rec.ID, rec)
}

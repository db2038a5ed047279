package power

import (
	"cmp"
	"strconv"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services/power/bmc"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdPut      = "power.put_bmc"
	cmdDelete   = "power.delete_bmc"
	cmdSwitch   = "power.switch"
	cmdSleep    = "power.sleep"
	cmdProblem  = "power.problem"
	cmdFirmware = "power.set_firmware"
)

// records holds the registered BMCs, keyed by node name.
const records barn.Table[record] = "/bmc/"

type record struct {
	Node string `json:"node"`
	bmc.Address
}

func passwordPath(node string) string { return "bmc/" + node }

func register(reg *barn.Registry) {
	reg.Handle(cmdPut, 1, barn.JSONHandler(put))
	reg.Handle(cmdDelete, 1, barn.JSONHandler(remove))
	reg.Handle(cmdSwitch, 1, barn.JSONHandler(recordCommand))
	reg.Handle(cmdSleep, 1, barn.JSONHandler(changePhase))
	reg.Handle(cmdProblem, 1, barn.JSONHandler(recordProblem))
	reg.Handle(cmdFirmware, 1, barn.JSONHandler(recordFirmware))
}

func find(r barn.Reader, node string) (record, error) {
	rec, found, err := records.Get(r, node)
	if err == nil && !found {
		err = errs.E(errs.NotFound, "", "node %q has no registered BMC", node).WithHint("register one with `runink node bmc put`")
	}
	return rec, err
}

type putPayload struct {
	Record   record             `json:"record"`
	Password secrets.Attachment `json:"password"`
}

func put(tx *barn.Tx, m barn.Meta, p putPayload) (any, error) {
	tx.Audit(map[string]string{"node": p.Record.Node, "url": p.Record.URL})
	byURL := barn.Finder[record]{Prefix: string(records), Terms: func(r record) []string { return []string{r.URL} }}
	all, err := byURL.Find(tx, p.Record.URL)
	for _, other := range all {
		if other.Node != p.Record.Node {
			return nil, errs.E(errs.Conflict, "", "this BMC is already registered for node %s", other.Node).WithHint("check the address, or run `runink node bmc delete %s`", other.Node)
		}
	}
	return nil, cmp.Or(err, identity.CheckSealingKey(tx, p.Password.Box), secrets.Attach(tx, m, p.Password), records.Put(tx, p.Record.Node, p.Record),
		setProblem(tx, problem{Node: p.Record.Node}))
}

func remove(tx *barn.Tx, _ barn.Meta, node string) (any, error) {
	tx.Audit(map[string]string{"node": node})
	_, err := find(tx, node)
	records.Delete(tx, node)
	secrets.Detach(tx, passwordPath(node))
	return nil, cmp.Or(err, changeNode(tx, node, func(ns *model.NodeState) { ns.BMC, ns.Sleep = "", model.Sleep{} }))
}

type powerCommand struct {
	Node   string `json:"node"`
	Action string `json:"action"`
	Boot   string `json:"boot,omitempty"`
	Force  bool   `json:"force,omitempty"`
	Call   string `json:"call"` // random ID that detects a retried request

	noWait bool // the caller polls for the result itself
}

// recordCommand only writes the audit record. It returns the command's Call ID. For a retried request, the result is
// the ID from the original request.
func recordCommand(tx *barn.Tx, _ barn.Meta, cmd powerCommand) (string, error) {
	tx.Audit(map[string]string{"node": cmd.Node, "action": cmd.Action, "boot": cmd.Boot, "force": strconv.FormatBool(cmd.Force)})
	return cmd.Call, nil
}

// changeNode applies change to a node's state. It does nothing if the node has not joined.
func changeNode(tx *barn.Tx, node string, change func(*model.NodeState)) error {
	ns, joined, err := barn.Get[model.NodeState](tx, model.NodePrefix+node)
	if err != nil || !joined {
		return err
	}
	change(&ns)
	return barn.Put(tx, model.NodePrefix+node, ns)
}

// problem is a BMC's current problem. An empty Text clears it.
type problem struct {
	Node string `json:"node"`
	Text string `json:"text,omitempty"`
}

func setProblem(tx *barn.Tx, p problem) error {
	return changeNode(tx, p.Node, func(ns *model.NodeState) { ns.BMC = p.Text })
}

func recordProblem(tx *barn.Tx, _ barn.Meta, p problem) (any, error) {
	tx.Audit(map[string]string{"node": p.Node, "problem": p.Text})
	if _, err := find(tx, p.Node); err != nil {
		return nil, err
	}
	return nil, setProblem(tx, p)
}

// phaseChange moves a node between the phases of model.Sleep. The empty phase means awake.
type phaseChange struct {
	Node  string `json:"node"`
	From  string `json:"from,omitempty"`
	To    string `json:"to,omitempty"`
	Drain string `json:"drain,omitempty"` // if not empty, drain the node with this reason
}

// changePhase applies c only if the node is still in the state that the leader saw, and reports whether it applied
// c. If the node was given work in the meantime, it stays awake.
func changePhase(tx *barn.Tx, m barn.Meta, c phaseChange) (applied bool, err error) {
	tx.Audit(map[string]string{"node": c.Node, "phase": cmp.Or(c.To, "awake"), "drain": c.Drain})
	_, err = find(tx, c.Node)
	err = cmp.Or(err, changeNode(tx, c.Node, func(ns *model.NodeState) {
		applied = ns.Sleep.Phase == c.From && (c.From != "" || ns.ExclusionReason() == "" && !ns.IsDraining() && !model.HasPlacedSlices(tx, c.Node))
		if !applied {
			return
		}
		ns.Sleep, ns.Changed = model.Sleep{Phase: c.To, Since: m.Time, Boot: cmp.Or(ns.Sleep.Boot, ns.Boot)}, m.Time
		if c.To == "" {
			ns.Sleep = model.Sleep{}
		}
		if c.Drain != "" && !ns.Draining {
			ns.Draining, ns.DrainReason = true, c.Drain
		}
	}))
	return applied, err
}

package power

import (
	"cmp"
	"strconv"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/power/bmc"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdPut    = "power.put_bmc"
	cmdDelete = "power.delete_bmc"
	cmdSwitch = "power.switch"
)

// records are by node.
const records service.Table[record] = "/bmc/"

type record struct {
	Node string `json:"node"`
	bmc.Address
}

func passwordPath(node string) string { return "bmc/" + node }

func register(reg *barn.Registry) {
	reg.Handle(cmdPut, 1, service.Handler(put), barn.Since(3))
	reg.Handle(cmdDelete, 1, service.Handler(remove), barn.Since(3))
	reg.Handle(cmdSwitch, 1, service.Handler(recordOrder), barn.Since(3))
}

func find(r service.Reader, node string) (record, error) {
	rec, found, err := records.Get(r, node)
	if err == nil && !found {
		err = errs.E(errs.NotFound, "", "no BMC is recorded for node %q", node).WithHint("record it with `runink node bmc put`")
	}
	return rec, err
}

type putting struct {
	Record   record             `json:"record"`
	Password secrets.Attachment `json:"password"`
}

func put(tx *barn.Tx, m barn.Meta, p putting) (any, error) {
	tx.Audit(map[string]string{"node": p.Record.Node, "url": p.Record.URL})
	all, err := records.List(tx, "")
	for _, other := range all {
		if other.URL == p.Record.URL && other.Node != p.Record.Node {
			return nil, errs.E(errs.Conflict, "", "that is the BMC of node %s", other.Node).WithHint("check the address, or run `runink node bmc delete %s`", other.Node)
		}
	}
	return nil, cmp.Or(err, identity.MaySeal(tx, p.Password.Box), secrets.Attach(tx, m, p.Password), records.Put(tx, p.Record.Node, p.Record))
}

func remove(tx *barn.Tx, _ barn.Meta, node string) (any, error) {
	tx.Audit(map[string]string{"node": node})
	_, err := find(tx, node)
	records.Delete(tx, node)
	secrets.Detach(tx, passwordPath(node))
	return nil, err
}

type order struct {
	Node   string `json:"node"`
	Action string `json:"action"`
	Boot   string `json:"boot,omitempty"`
	Force  bool   `json:"force,omitempty"`
	Call   string `json:"call"` // random
}

// recordOrder writes only the audit record. A repeated request gets the Call of the first.
func recordOrder(tx *barn.Tx, _ barn.Meta, o order) (string, error) {
	tx.Audit(map[string]string{"node": o.Node, "action": o.Action, "boot": o.Boot, "force": strconv.FormatBool(o.Force)})
	return o.Call, nil
}

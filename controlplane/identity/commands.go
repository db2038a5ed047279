package identity

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// Command kinds, as used in barn.Command.Kind. All of them have version 1.
const (
	CmdBootstrap        = "identity.found"
	CmdJoin             = "identity.join"
	CmdNodeUpdate       = "identity.node_update"
	CmdNodeRemove       = "identity.node_remove"
	CmdMemberRemove     = "identity.member_remove"
	CmdTokenCreate      = "identity.token_create"
	CmdTokenRevoke      = "identity.token_revoke"
	CmdMachineSeen      = "identity.machine_seen"
	CmdMachineAdmit     = "identity.machine_admit"
	CmdMachineForget    = "identity.machine_forget"
	CmdMachineBoot      = "identity.machine_boot"
	CmdMachinePin       = "identity.machine_pin"
	CmdMachineAttest    = "identity.machine_attest"
	CmdHerdPut          = "identity.herd_put"
	CmdHerdMask         = "identity.herd_mask"
	CmdHerdEgress       = "identity.herd_egress"
	CmdHerdDelete       = "identity.herd_delete"
	CmdKeyCreate        = "identity.key_create"
	CmdKeyRenew         = "identity.key_renew"
	CmdKeyRevoke        = "identity.key_revoke"
	CmdKeyUse           = "identity.key_use"
	CmdAccountPut       = "identity.account_put"
	CmdAccountDelete    = "identity.account_delete"
	CmdSessionPut       = "identity.session_put"
	CmdSessionRevoke    = "identity.session_revoke"
	CmdProviderPut      = "identity.provider_put"
	CmdBindingPut       = "identity.binding_put"
	CmdAddressPut       = "identity.address_put"
	CmdOperatorPut      = "identity.operator_put"
	CmdOperatorRevoke   = "identity.operator_revoke"
	CmdNodeCertified    = "identity.node_certified"
	CmdAuthorityReplace = "identity.authority_replace"
	CmdAuthorityRevoke  = "identity.authority_revoke"
	CmdAuthorityForget  = "identity.authority_forget"
	CmdRefused          = "identity.refused"
	CmdRestored         = "identity.restored"
	CmdLeadership       = "identity.leadership"
	CmdKEKRotate        = "identity.kek_rotate"
	CmdKEKReseal        = "identity.kek_reseal"
	CmdKEKForget        = "identity.kek_forget"
)

// Options holds the callbacks through which the handlers reach state that other packages own.
type Options struct {
	// Each HerdInUse function returns the reasons why a herd cannot be deleted yet. The functions are called in
	// order. They run inside a handler, so they must be deterministic.
	HerdInUse []func(tx *barn.Tx, herd string) []string
	// HerdRuns returns the number of runs in a herd, and deletes them if remove is true. It is optional, and is
	// called only from state version 3 on.
	HerdRuns func(tx *barn.Tx, herd string, remove bool) (int, error)
	// HerdDeleted lets other packages delete their data about a herd in the same log entry, from state version 2 on.
	// From version 3 on, it is also called before a herd is created, to remove any data left by an earlier herd with
	// the same name.
	HerdDeleted []func(tx *barn.Tx, m barn.Meta, herd string) error
	// NodeRemoved lets other packages delete their data about a node in the same log entry.
	NodeRemoved []func(tx *barn.Tx, node string) error
	// Sealed lets other packages report values that are still sealed with a given key-encryption key. The functions
	// run inside a handler.
	Sealed []SealedFunc
}

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry, o Options) {
	reg.Handle(CmdBootstrap, 1, barn.JSONHandler(bootstrap))
	reg.Handle(CmdJoin, 1, barn.JSONHandler(join))
	reg.Handle(CmdNodeUpdate, 1, barn.JSONHandler(nodeUpdate))
	reg.Handle(CmdNodeRemove, 1, barn.JSONHandler(o.nodeRemove))
	reg.Handle(CmdMemberRemove, 1, barn.JSONHandler(memberRemove))
	reg.Handle(CmdTokenCreate, 1, barn.JSONHandler(tokenCreate))
	reg.Handle(CmdTokenRevoke, 1, barn.JSONHandler(tokenRevoke))
	reg.Handle(CmdMachineSeen, 1, barn.JSONHandler(machineSeen))
	reg.Handle(CmdMachineAdmit, 1, barn.JSONHandler(machineAdmit))
	reg.Handle(CmdMachineForget, 1, barn.JSONHandler(machineForget))
	reg.Handle(CmdMachineBoot, 1, barn.JSONHandler(machineBoot))
	reg.Handle(CmdMachinePin, 1, barn.JSONHandler(machineAdmit))
	reg.Handle(CmdMachineAttest, 1, barn.JSONHandler(machineAttest))
	reg.Handle(CmdHerdPut, 1, barn.JSONHandler(o.herdPut))
	reg.Handle(CmdHerdDelete, 1, barn.JSONHandler(o.herdDelete))
	reg.Handle(CmdHerdMask, 1, barn.JSONHandler(herdMask))
	reg.Handle(CmdHerdEgress, 1, barn.JSONHandler(herdEgress))
	reg.Handle(CmdKeyCreate, 1, barn.JSONHandler(keyCreate))
	reg.Handle(CmdKeyRenew, 1, barn.JSONHandler(keyRenew))
	reg.Handle(CmdKeyRevoke, 1, barn.JSONHandler(keyRevoke))
	reg.Handle(CmdKeyUse, 1, barn.JSONHandler(keyUse), barn.Since(feature.IdleBootKeys.Version()))
	reg.Handle(CmdAccountPut, 1, barn.JSONHandler(accountPut))
	reg.Handle(CmdAccountDelete, 1, barn.JSONHandler(accountDelete))
	reg.Handle(CmdSessionPut, 1, barn.JSONHandler(sessionPut))
	reg.Handle(CmdSessionRevoke, 1, barn.JSONHandler(sessionRevoke))
	reg.Handle(CmdProviderPut, 1, barn.JSONHandler(providerPut))
	reg.Handle(CmdBindingPut, 1, barn.JSONHandler(bindingPut))
	reg.Handle(CmdAddressPut, 1, barn.JSONHandler(addressPut))
	reg.Handle(CmdOperatorPut, 1, barn.JSONHandler(operatorPut))
	reg.Handle(CmdOperatorRevoke, 1, barn.JSONHandler(operatorRevoke))
	reg.Handle(CmdNodeCertified, 1, barn.JSONHandler(nodeCertified))
	reg.Handle(CmdAuthorityReplace, 1, barn.JSONHandler(authorityReplace))
	reg.Handle(CmdAuthorityRevoke, 1, barn.JSONHandler(authorityRevoke))
	reg.Handle(CmdAuthorityForget, 1, barn.JSONHandler(authorityForget))
	reg.Handle(CmdRefused, 1, barn.JSONHandler(recordRefusal))
	reg.Handle(CmdRestored, 1, barn.JSONHandler(recordRestore))
	reg.Handle(CmdLeadership, 1, barn.JSONHandler(recordLeadership))
	reg.Handle(CmdKEKRotate, 1, barn.JSONHandler(kekRotate))
	reg.Handle(CmdKEKReseal, 1, barn.JSONHandler(kekReseal))
	reg.Handle(CmdKEKForget, 1, barn.JSONHandler(o.kekForget))
}

// Refusal is the payload of CmdRefused. The API server uses it to audit a request that was rejected before any
// command was proposed.
type Refusal struct {
	Operation string            `json:"what"` // "handshake", "join", …
	Reason    string            `json:"why"`
	Detail    map[string]string `json:"detail,omitempty"`
}

// Restored is the payload of CmdRestored, which is applied to a backup during a restore.
type Restored struct {
	By string `json:"by"` // the control node that performed the restore
}

func recordRestore(tx *barn.Tx, _ barn.Meta, p Restored) (struct{}, error) {
	tx.Audit(map[string]string{"by": p.By})
	return struct{}{}, nil
}

// Leadership is both the payload and the result of CmdLeadership. The command records who requested a leadership
// transfer, before the transfer takes place. For a retried request, the result identifies the leader at the time of
// the first attempt.
type Leadership struct {
	From string `json:"from"`         // Raft ID of the replica that received the request
	To   string `json:"to,omitempty"` // target node; empty means any voter
}

func recordLeadership(tx *barn.Tx, _ barn.Meta, p Leadership) (Leadership, error) {
	tx.Audit(map[string]string{"from": p.From, "to": p.To})
	return p, nil
}

// recordRefusal changes nothing, and exists only to create an audit record. It returns an error so that the record's
// outcome is "denied".
func recordRefusal(tx *barn.Tx, _ barn.Meta, p Refusal) (struct{}, error) {
	tx.Audit(p.Detail)
	tx.Audit(map[string]string{"what": p.Operation})
	return struct{}{}, errs.E(errs.Denied, p.Operation, "%s", p.Reason)
}

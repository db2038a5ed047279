package identity

import (
	"bytes"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Limits on pending machines. Any host on a boot network can cause a pending record to be created, so without limits
// such a host could fill up the store.
const (
	MaxPending = 128
	PendingTTL = time.Hour // measured from when the machine was last seen
)

// Machine maps a machine that boots from the network to a node. A machine without a node is pending: it has
// requested a boot, but has not been admitted.
type Machine struct {
	ID        string    `json:"id"` // a MAC address, a UUID or a TPM's fingerprint
	Node      string    `json:"node,omitempty"`
	Role      string    `json:"role,omitempty"`
	MAC       string    `json:"mac,omitempty"` // as last seen
	UUID      string    `json:"uuid,omitempty"`
	Firmware  string    `json:"firmware,omitempty"`
	FirstSeen time.Time `json:"first,omitzero"`
	LastSeen  time.Time `json:"last,omitzero"`
	Admitted  time.Time `json:"admitted,omitzero"`
	By        string    `json:"by,omitempty"`
	Install   string    `json:"install,omitempty"` // disk to install on, in the format of runink.install
	Wipe      string    `json:"wipe,omitempty"`    // in the format of runink.wipe
	Locked    string    `json:"-"`                 // pending machines only: why the state disk cannot be unlocked
	Disks     []string  `json:"-"`                 // pending machines only
}

// Expired reports whether a pending machine has not been seen for longer than PendingTTL.
func (m Machine) Expired(now time.Time) bool { return now.Sub(m.LastSeen) > PendingTTL }

// ParseMAC parses an Ethernet MAC address in any common format, and returns it in the canonical form
// 52:54:00:12:34:56. Errors are of kind Invalid.
func ParseMAC(text string) (string, error) {
	const op = "parse MAC address"
	mac, err := net.ParseMAC(text)
	if err != nil || len(mac) != 6 {
		return "", errs.E(errs.Invalid, op, "%.40q is not a MAC address", text).WithField("mac").WithHint("use the format 52:54:00:12:34:56")
	}
	if mac[0]&1 != 0 || mac.String() == "00:00:00:00:00:00" {
		return "", errs.E(errs.Invalid, op, "%s is not the unicast address of a network interface", mac).WithField("mac")
	}
	return mac.String(), nil
}

// ParseUUID parses a firmware UUID in the format used by SMBIOS and dmidecode, and returns it in lower case.
// Firmware without a UUID reports all zeros or all ones, for which ParseUUID returns "". Errors are of kind Invalid.
func ParseUUID(text string) (string, error) {
	if text == "" {
		return "", nil
	}
	id, err := uuid.Parse(text)
	if err != nil || len(text) != 36 {
		return "", errs.E(errs.Invalid, "parse UUID", "%.40q is not a UUID", text).WithField("uuid").WithHint("use the format 4c4c4544-0042-3510-8052-b4c04f4d4b32")
	}
	if id == uuid.Nil || id == uuid.Max {
		return "", nil
	}
	return id.String(), nil
}

// ParseMachine parses a machine ID, which is a MAC address, a UUID or a TPM fingerprint.
func ParseMachine(text string) (string, error) {
	if IsTPM(text) {
		return parseTPM(text)
	}
	if len(text) == 36 {
		id, err := ParseUUID(text)
		if err == nil && id == "" {
			err = errs.E(errs.Invalid, "parse UUID", "%s is a placeholder for a missing UUID", text).WithField("id").WithHint("admit the machine by its MAC address")
		}
		return id, err
	}
	id, err := ParseMAC(text)
	if err != nil {
		return "", errs.E(errs.Invalid, "parse machine ID", "%.40q is neither a MAC address nor a UUID", text).WithField("id").
			WithHint("run `runink node machines` to see the MAC addresses and UUIDs of pending machines")
	}
	return id, nil
}

// Machines returns all admitted machines, sorted by ID.
func Machines(r barn.Reader) ([]Machine, error) { return barn.List[Machine](r, machinePrefix) }

// machinesMentioning returns the admitted machines whose records contain one of the given IDs or node names, which
// JSON never escapes. It does not decode the other records.
func machinesMentioning(r barn.Reader, names ...string) ([]Machine, error) {
	return listMatching[Machine](r, machinePrefix, func(text []byte) bool {
		return slices.ContainsFunc(names, func(name string) bool { return bytes.Contains(text, []byte(name)) })
	})
}

// MachinesOf returns the machines that are admitted as a node: at most one by its TPM, and one by its address or UUID.
func MachinesOf(r barn.Reader, node string) ([]Machine, error) {
	all, err := machinesMentioning(r, node)
	return slices.DeleteFunc(all, func(m Machine) bool { return m.Node != node }), err
}

// Pending returns the machines that were seen within PendingTTL and are not admitted, sorted by MAC address.
func Pending(r barn.Reader, now time.Time) ([]Machine, error) {
	all, err := barn.List[Machine](r, pendingPrefix)
	unexpired := all[:0]
	for _, m := range all {
		if !m.Expired(now) {
			unexpired = append(unexpired, m)
		}
	}
	return unexpired, err
}

// FindMachine looks up an admitted machine by its MAC address and, if uuid is not empty, by its UUID.
//
// Errors: Conflict if the MAC address and the UUID each match a record, because the node would be ambiguous.
func FindMachine(r barn.Reader, mac, uuid string) (Machine, bool, error) {
	m, ok, err := barn.Get[Machine](r, machinePrefix+mac)
	if err != nil || uuid == "" {
		return m, ok, err
	}
	u, byUUID, err := barn.Get[Machine](r, machinePrefix+uuid)
	switch {
	case err != nil:
		return m, false, err
	case ok && byUUID:
		return m, false, errs.E(errs.Conflict, "find machine", "%s matches node %s by its MAC address, but node %s by its UUID %s", mac, m.Node, u.Node, uuid).
			WithHint("remove one of the two records with `runink node forget`")
	case byUUID:
		return u, true, nil
	}
	return m, ok, nil
}

// revokeMachineTokens revokes a machine's unused token. It is called when the machine boots again or is no longer
// allowed to boot. It also deletes the machine's previously revoked token. At most one revoked token is therefore
// stored, even if the machine (or a host that impersonates it) reboots repeatedly.
func revokeMachineTokens(tx *barn.Tx, machine string) error {
	needle := []byte(`"machine":"` + machine + `"`)
	all, err := listMatching[Token](tx, tokenPrefix, func(text []byte) bool { return bytes.Contains(text, needle) })
	if err != nil {
		return err
	}
	for _, t := range all {
		if t.Machine != machine || !t.Used.IsZero() {
			continue
		}
		if t.Revoked {
			tx.Delete(tokenPrefix + t.ID)
		} else {
			t.Revoked = true
			if err := barn.Put(tx, tokenPrefix+t.ID, t); err != nil {
				return err
			}
		}
	}
	return nil
}

// forgetMachinesOf deletes the records of the machines that boot as the given node.
func forgetMachinesOf(tx *barn.Tx, node string) error {
	all, err := MachinesOf(tx, node)
	if err != nil {
		return err
	}
	for _, m := range all {
		tx.Audit(map[string]string{"machine": m.ID})
		if err := revokeMachineTokens(tx, m.ID); err != nil {
			return err
		}
		tx.Delete(machinePrefix + m.ID)
	}
	return nil
}

// parseMachineKey returns the machine ID in a Barn key, and reports whether the key is that of a pending machine.
func parseMachineKey(key string) (id string, pending, ok bool) {
	if id, ok = strings.CutPrefix(key, machinePrefix); ok {
		return id, false, true
	}
	id, ok = strings.CutPrefix(key, pendingPrefix)
	return id, true, ok
}

// Package nodecfg defines a node's initial configuration, which it needs before it can contact the cluster. The
// values come from the runink.* keys on the kernel command line, or from the equivalent flags of `runink join`. The
// package also defines the file layout of a running node.
//
// Parse accepts only the documented keys. An unknown runink.* key is an error, because silently ignoring a misspelt
// pin would be a security hole. The package does no I/O other than reading and writing the files listed in
// layout.go.
package nodecfg

import (
	"net"
	"net/netip"
	"strconv"

	"github.com/runink/runink/internal/retry"
)

// Config is the parsed command line.
type Config struct {
	Cluster string   `json:"cluster"`        // runink.cluster: name, a DNS label
	Node    string   `json:"node"`           // runink.node: name, a DNS label
	Role    Role     `json:"role"`           // runink.role
	Join    []string `json:"join,omitempty"` // runink.join: host:port[,host:port], API addresses
	CA      string   `json:"ca"`             // runink.ca=sha256:<hex SPKI of the root>
	// FormerCA (runink.formerca) is the value that CA had when this node's disk was installed. It is set only if the
	// root certificate has been replaced since then.
	FormerCA string   `json:"former_ca,omitempty"`
	Operator string   `json:"operator,omitempty"` // runink.operator=sha256:<hex SPKI of the operator's client key>; control nodes only
	Token    string   `json:"token,omitempty"`    // runink.token: single use
	Attest   bool     `json:"attest,omitempty"`   // runink.attest=tpm: join with the TPM instead of a token
	IP       []IP     `json:"ip,omitempty"`       // runink.ip; empty means DHCP
	Bonds    []Bond   `json:"bonds,omitempty"`    // runink.bond
	VLANs    []VLAN   `json:"vlans,omitempty"`    // runink.vlan
	MTUs     []MTU    `json:"mtus,omitempty"`     // runink.mtu
	Scratch  []string `json:"scratch,omitempty"`  // runink.scratch: serial:…, wwn:… or AllNVMe
	NTP      []string `json:"ntp,omitempty"`      // runink.ntp: names or addresses; empty means the servers from DHCP
	State    string   `json:"state,omitempty"`    // runink.state: serial:…|wwn:…|part:…|path:…|none
	Install  string   `json:"install,omitempty"`  // runink.install: serial:…|wwn:…|path:…, the disk to install on
	Wipe     string   `json:"wipe,omitempty"`     // runink.wipe: identifies the installation disk, to allow overwriting its data
	// Subnet (runink.subnet) is the network over which other nodes reach this node. It defaults to the network that
	// leads to the control nodes.
	Subnet netip.Prefix `json:"subnet,omitzero"`
	// Netboot (runink.netboot) enables the netboot service on a control node. It is the node's address on the
	// network whose machines it boots. If unset, the service is disabled.
	Netboot netip.Addr `json:"netboot,omitzero"`
	// Signer (runink.signer) is the fingerprint of the key with which images, root file systems and extensions must
	// be signed.
	Signer string `json:"signer,omitempty"`
	Enroll string `json:"enroll,omitempty"` // runink.enroll: EnrollWithVendor or EnrollOnly
	// BootHost (runink.boothost) is the server from which a machine downloads the signed image during a network
	// installation.
	BootHost netip.AddrPort `json:"boot_host,omitzero"`
	// StateVersion (runink.stateversion) caps the version of the cluster's state format that this control node
	// claims to support. 0 means the newest version that the node's release supports. The cluster does not upgrade
	// its state beyond StateVersion, so a rollback to the previous release remains possible.
	StateVersion uint16 `json:"state_version,omitempty"`
	// TimeScale (runink.timescale, default 1) multiplies every timeout. It is meant for emulated machines.
	TimeScale retry.Scale `json:"time_scale"`
}

// Role determines what runs on a node.
type Role string

// Roles, as written on the command line.
const (
	RoleControl       Role = "control"
	RoleWorker        Role = "worker"
	RoleControlWorker Role = "control+worker"
)

// Control reports whether a control-plane replica runs on the node.
func (r Role) Control() bool { return r == RoleControl || r == RoleControlWorker }

// Worker reports whether slices may run on the node.
func (r Role) Worker() bool { return r == RoleWorker || r == RoleControlWorker }

// IP is a static configuration: runink.ip=IFACE,ADDR/LEN[,gw=ADDR][,dns=ADDR…].
type IP struct {
	Interface string       `json:"interface"`
	Address   netip.Prefix `json:"address"`
	Gateway   netip.Addr   `json:"gateway,omitzero"`
	DNS       []netip.Addr `json:"dns,omitempty"`
}

// Bond combines several interfaces into one: runink.bond=NAME,MODE,MEMBER[,MEMBER…][,hash=POLICY][,lacp=RATE].
type Bond struct {
	Name    string   `json:"name"`
	Mode    string   `json:"mode"`           // the kernel's name for the mode; see BondModes
	Members []string `json:"members"`        // names, MAC addresses or PCI addresses
	Hash    string   `json:"hash,omitempty"` // the kernel's xmit_hash_policy; empty means layer2
	LACP    string   `json:"lacp,omitempty"` // the kernel's lacp_rate; empty means slow
}

// MTU is an interface's maximum transmission unit: runink.mtu=IFACE,BYTES.
type MTU struct {
	Interface string `json:"interface"`
	Bytes     int    `json:"bytes"`
}

// BondModes returns the supported bonding modes.
func BondModes() []string {
	return []string{"active-backup", "802.3ad", "balance-rr", "balance-xor", "balance-tlb", "balance-alb", "broadcast"}
}

// VLAN is a tagged network on an interface: runink.vlan=NAME,PARENT,ID.
type VLAN struct {
	Name   string `json:"name"`
	Parent string `json:"parent"` // an interface or bond name, a MAC address or a PCI address
	ID     uint16 `json:"id"`     // 1 to 4094
}

// NetState is netd's view of the network. It is stored in NetFile, which is replaced atomically on every change.
type NetState struct {
	Ready     bool         `json:"ready"` // the node has at least one global address
	Addresses []NetAddress `json:"addresses"`
	Gateways  []netip.Addr `json:"gateways,omitempty"`
	DNS       []netip.Addr `json:"dns,omitempty"`
	NTP       []netip.Addr `json:"ntp,omitempty"`
}

// NetAddress is one configured address.
type NetAddress struct {
	Interface string       `json:"interface"`
	Address   netip.Prefix `json:"address"`
	Source    string       `json:"source"` // dhcp4, slaac or static
}

// PortOf returns the port of a HOST:PORT address, or 0 if it has none.
func PortOf(addr string) uint16 {
	_, p, err := net.SplitHostPort(addr)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return 0
	}
	return uint16(n)
}

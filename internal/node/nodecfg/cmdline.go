package nodecfg

import (
	"encoding/hex"
	"math"
	"net"
	"net/netip"
	"sort"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
)

// Prefix is the prefix of all Runink keys on the kernel command line.
const Prefix = "runink."

// MaxCommandLine is the maximum input size for Parse, in bytes. It is larger than the kernel's own limit.
const MaxCommandLine = 64 << 10

// MaxKernelLine is the longest command line that the kernel keeps on amd64, in bytes (COMMAND_LINE_SIZE minus the
// final NUL).
const MaxKernelLine = 2047

// Byte budgets for the parts of a kernel command line that different tools add, chosen so that the total fits in
// MaxKernelLine. Maximum-length names, pins and a token take another 450 bytes, and a boot medium's console
// arguments take 80.
const (
	MaxJoinArg     = 900 // runink.join in a token's kernel arguments
	maxInstallArgs = 512 // the arguments that InstallArgs adds
)

// keySpec defines how the value of one runink.* key is stored in a Config.
type keySpec struct {
	repeatable bool // may be given more than once
	set        func(c *Config, v string) error
}

func keySpecs() map[string]keySpec {
	return map[string]keySpec{
		"cluster":      {set: func(c *Config, v string) error { c.Cluster = v; return nil }},
		"node":         {set: func(c *Config, v string) error { c.Node = v; return nil }},
		"role":         {set: func(c *Config, v string) error { c.Role = Role(v); return nil }},
		"join":         {set: func(c *Config, v string) error { c.Join = strings.Split(v, ","); return nil }},
		"ca":           {set: func(c *Config, v string) error { c.CA = v; return nil }},
		"formerca":     {set: func(c *Config, v string) error { c.FormerCA = v; return nil }},
		"operator":     {set: func(c *Config, v string) error { c.Operator = v; return nil }},
		"token":        {set: func(c *Config, v string) error { c.Token = v; return nil }},
		"attest":       {set: setAttest},
		"state":        {set: func(c *Config, v string) error { c.State = v; return nil }},
		"timescale":    {set: setTimeScale},
		"ip":           {repeatable: true, set: addIP},
		"bond":         {repeatable: true, set: addBond},
		"vlan":         {repeatable: true, set: addVLAN},
		"mtu":          {repeatable: true, set: addMTU},
		"scratch":      {set: func(c *Config, v string) error { c.Scratch = strings.Split(v, ","); return nil }},
		"subnet":       {set: setSubnet},
		"ntp":          {set: func(c *Config, v string) error { c.NTP = strings.Split(v, ","); return nil }},
		"config":       {set: setConfigDisk},
		"install":      {set: func(c *Config, v string) error { c.Install = v; return nil }},
		"wipe":         {set: func(c *Config, v string) error { c.Wipe = v; return nil }},
		"signer":       {set: setSigner},
		"enroll":       {set: setEnroll},
		"boothost":     {set: setBootHost},
		"netboot":      {set: setNetboot},
		"stateversion": {set: setStateVersion},
	}
}

// Parse parses the runink.* arguments of a kernel command line, validates them and fills in defaults (the time scale
// is 1). Arguments are separated by white space, except inside double quotes, as in the kernel's own parser.
// Arguments without the runink. prefix are ignored.
//
// Errors have kind Invalid, the key as their field, and a hint.
func Parse(cmdline string) (Config, error) {
	return ParseSources(Source{Name: CommandLine, Text: cmdline})
}

func keyNames(known map[string]keySpec) string {
	names := make([]string, 0, len(known))
	for n := range known {
		names = append(names, Prefix+n)
	}
	sort.Strings(names)
	return strings.Join(names, " ")
}

type kernelArg struct {
	key, value string
	hasValue   bool
}

// splitArgs splits a command line like next_arg in the kernel's lib/cmdline.c. White space inside double quotes does
// not separate arguments, and quotes around an argument or a value are removed.
func splitArgs(s string) []kernelArg {
	var args []kernelArg
	for i := 0; i < len(s); {
		if isSpace(s[i]) {
			i++
			continue
		}
		start, quoted := i, false
		for i < len(s) && (quoted || !isSpace(s[i])) {
			if s[i] == '"' {
				quoted = !quoted
			}
			i++
		}
		w := s[start:i]
		if len(w) > 1 && w[0] == '"' {
			w = strings.TrimSuffix(w[1:], `"`)
		}
		k, v, ok := strings.Cut(w, "=")
		if strings.HasPrefix(v, `"`) {
			v = strings.TrimSuffix(v[1:], `"`)
		}
		args = append(args, kernelArg{key: k, value: v, hasValue: ok})
	}
	return args
}

func isSpace(b byte) bool {
	return b == ' ' || (b >= '\t' && b <= '\r')
}

func invalid(field, format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, "check node configuration", format, args...).WithField(Prefix + field)
}

func setTimeScale(c *Config, v string) error {
	f, err := strconv.ParseFloat(v, 64)
	if err != nil {
		return invalid("timescale", "%q is not a number", v).WithHint("use a factor from 1 to 100; the default is 1")
	}
	c.TimeScale = retry.Scale(f)
	return nil
}

func setAttest(c *Config, v string) error {
	c.Attest = v == "tpm"
	if !c.Attest {
		return invalid("attest", "invalid value %q, want tpm", v).WithHint("use runink.attest=tpm, or omit the key")
	}
	return nil
}

func setStateVersion(c *Config, v string) error {
	n, err := strconv.ParseUint(v, 10, 16)
	if err != nil || n == 0 {
		return invalid("stateversion", "%q is not a state version", v).WithHint("use a positive integer, as shown by `runink cluster status`")
	}
	c.StateVersion = uint16(n)
	return nil
}

func setSubnet(c *Config, v string) (err error) {
	if c.Subnet, err = netip.ParsePrefix(v); err != nil {
		return invalid("subnet", "%q is not a network", v).WithHint("specify an address and a prefix length, such as runink.subnet=10.0.0.0/16")
	}
	return nil
}

// addIP parses IFACE,ADDR/LEN[,gw=ADDR][,dns=ADDR]….
func addIP(c *Config, v string) error {
	const hint = "use runink.ip=IFACE,ADDR/LEN[,gw=ADDR][,dns=ADDR]…; " + interfaceHint
	parts := strings.Split(v, ",")
	if len(parts) < 2 {
		return invalid("ip", "%q has no address", v).WithHint(hint)
	}
	ip := IP{Interface: parts[0]}
	p, err := netip.ParsePrefix(parts[1])
	if err != nil {
		return invalid("ip", "%q: %w", parts[1], err).WithHint(hint)
	}
	ip.Address = p
	for _, opt := range parts[2:] {
		k, a, _ := strings.Cut(opt, "=")
		addr, err := netip.ParseAddr(a)
		if err != nil {
			return invalid("ip", "%q: %w", opt, err).WithHint(hint)
		}
		switch {
		case k == "gw" && !ip.Gateway.IsValid():
			ip.Gateway = addr
		case k == "gw":
			return invalid("ip", "%q has two gateways", v).WithHint("use one runink.ip per address family")
		case k == "dns":
			ip.DNS = append(ip.DNS, addr)
		default:
			return invalid("ip", "%q is neither gw= nor dns=", opt).WithHint(hint)
		}
	}
	c.IP = append(c.IP, ip)
	return nil
}

// Validate checks a Config that came from Parse or from flags. A valid Config is complete and unambiguous: names are
// DNS labels, pins are SHA-256 digests, and the combination of role, join and token has exactly one meaning. Errors
// have kind Invalid and the runink.* key as their field.
func (c Config) Validate() error {
	for _, check := range []func() error{c.checkNames, c.checkRole, c.checkPins, c.checkJoin, c.checkState, c.checkInstall, c.checkTimeScale, c.checkIPs, c.checkLinks, c.checkMTUs, c.checkScratch, c.checkNTP, c.checkNetboot} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (c Config) checkNames() error {
	for _, n := range []struct{ field, v string }{{"cluster", c.Cluster}, {"node", c.Node}} {
		if n.v == "" && n.field == "node" && c.Attest && c.Role == RoleWorker {
			continue // the name comes from the machine record
		}
		if n.v == "" {
			return invalid(n.field, "a value is required").WithHint("add runink.%s=NAME to the kernel command line", n.field)
		}
		if !plan.IsDNSLabel(n.v) {
			return invalid(n.field, "%q is not a DNS label", n.v).WithHint("use 1 to 63 characters from a-z, 0-9 and -, starting and ending with a letter or digit")
		}
	}
	return nil
}

func (c Config) checkRole() error {
	switch c.Role {
	case RoleControl, RoleWorker, RoleControlWorker:
		return nil
	case "":
		return invalid("role", "a value is required").WithHint("add runink.role=control, worker or control+worker")
	}
	return invalid("role", "%q is not a role", string(c.Role)).WithHint("use control, worker or control+worker")
}

func (c Config) checkPins() error {
	if c.CA == "" {
		return invalid("ca", "a value is required").WithHint("add the runink.ca=sha256:… that `runink cluster init` printed; without it, anyone on the network could take over this node")
	}
	if !IsPin(c.CA) {
		return invalid("ca", "%q is not sha256: followed by 64 hexadecimal digits", c.CA).WithHint("use the value that `runink cluster init` printed")
	}
	if c.FormerCA != "" && !IsPin(c.FormerCA) {
		return invalid("formerca", "%q is not sha256: followed by 64 hexadecimal digits", c.FormerCA).WithHint("use the value that runink.ca had when this node's disk was installed")
	}
	if c.Operator == "" {
		return nil
	}
	if !c.Role.Control() {
		return invalid("operator", "only allowed on control nodes, but this node's role is %s", c.Role).WithHint("remove the key from this node")
	}
	if !IsPin(c.Operator) {
		return invalid("operator", "%q is not sha256: followed by 64 hexadecimal digits", c.Operator).WithHint("use the value that `runink cluster init` printed")
	}
	return nil
}

// IsPin reports whether s is a well-formed key fingerprint: "sha256:" followed by 64 lower-case hexadecimal digits.
func IsPin(s string) bool {
	h, ok := strings.CutPrefix(s, "sha256:")
	if !ok || len(h) != 64 || strings.ToLower(h) != h {
		return false
	}
	_, err := hex.DecodeString(h)
	return err == nil
}

// IsToken reports whether s is a well-formed node join token: "rt_", an ID and a secret, in the base32 alphabet.
// Only the control plane knows whether the token exists.
func IsToken(s string) bool {
	rest, ok := strings.CutPrefix(s, "rt_")
	id, secret, _ := strings.Cut(rest, "_")
	return ok && len(id) == 8 && len(secret) == 32 && strings.Trim(id+secret, "abcdefghijklmnopqrstuvwxyz234567") == ""
}

func (c Config) checkJoin() error {
	for _, a := range c.Join {
		host, port, err := net.SplitHostPort(a)
		if err != nil || !isHost(host) {
			return invalid("join", "%q is not HOST:PORT", a).WithHint("runink.join=HOST:%d[,HOST:%d…]", PortAPI, PortAPI)
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return invalid("join", "the port in %q must be from 1 to 65535", a).WithHint("use the API port, %d", PortAPI)
		}
	}
	if c.Token != "" {
		if len(c.Token) > 512 || strings.ContainsFunc(c.Token, notTokenRune) {
			return invalid("token", "the token is too long or contains invalid characters").WithHint("copy it exactly as `runink token create` printed it")
		}
		if len(c.Join) == 0 {
			return invalid("join", "a value is required when a token is set").WithHint("add runink.join=HOST:%d with the address of a control node", PortAPI)
		}
	}
	switch {
	case len(c.Join) == 0 && !c.Role.Control():
		return invalid("join", "a value is required for a worker").WithHint("add runink.join=HOST:%d with the address of a control node", PortAPI)
	case len(c.Join) == 0 && c.Attest:
		return invalid("join", "a value is required when runink.attest is set").WithHint("add runink.join=HOST:%d with the address of a control node; the first node does not use attestation", PortAPI)
	case c.AwaitsBootstrap() && c.Operator == "":
		return invalid("operator", "a value is required").WithHint("add runink.operator=sha256:… or a token; a control node without runink.token waits for `runink cluster bootstrap` and needs the operator's fingerprint")
	}
	return nil
}

// isHost reports whether s is an IP address, or contains only characters that are valid in a DNS name.
func isHost(s string) bool {
	if a, err := netip.ParseAddr(s); err == nil {
		return a.Zone() == ""
	}
	return s != "" && len(s) <= 253 && !strings.ContainsFunc(s, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '.'
	})
}

func notTokenRune(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("-._~+/=:", r)
}

// AwaitsBootstrap reports whether a node with this configuration and no identity waits for an operator to bootstrap the
// cluster instead of joining one. That is the case for a control node with no token and no attestation.
func (c Config) AwaitsBootstrap() bool { return c.Role.Control() && c.Token == "" && !c.Attest }

func (c Config) checkState() error {
	if c.State == "" || c.State == "none" {
		return nil
	}
	kind, v, ok := strings.Cut(c.State, ":")
	if !ok || v == "" || (kind != "serial" && kind != "wwn" && kind != "path" && kind != "part") {
		return invalid("state", "%q must be serial:…, wwn:…, part:…, path:… or none", c.State).WithHint("omit the key to use the disk with serial %s", DefaultStateSerial)
	}
	if kind == "path" && (!strings.HasPrefix(v, "/dev/") || strings.Contains(v, "..")) {
		return invalid("state", "%q is not under /dev", v).WithHint("use a device path such as path:/dev/vdb")
	}
	return nil
}

// InstallArgs returns the kernel arguments that make a machine install Runink on a disk. wipe may be empty. If disk
// is empty, wipe must refer to a node's state. It returns the same errors as Validate.
func InstallArgs(disk, wipe string) ([]string, error) {
	c := Config{Install: disk, Wipe: wipe}
	if disk == "" && !c.WipesState() {
		return nil, invalid("install", "a value is required").WithHint("specify a disk, such as path:/dev/sda")
	}
	if err := c.checkInstall(); err != nil {
		return nil, err
	}
	var list []string
	if disk != "" {
		list = append(list, Prefix+"install="+disk)
	}
	if wipe != "" {
		list = append(list, Prefix+"wipe="+wipe)
	}
	for _, w := range list {
		if strings.ContainsFunc(w, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' }) {
			key, _, _ := strings.Cut(w, "=")
			return nil, invalid(strings.TrimPrefix(key, Prefix), "the value contains white space or a quote").WithHint("identify the disk by its WWN or its path")
		}
	}
	if n := len(strings.Join(list, " ")); n > maxInstallArgs {
		return nil, invalid("install", "the disk name takes %d bytes of the kernel command line, but only %d are available", n, maxInstallArgs).
			WithHint("identify the disk by its WWN, or by a short path such as /dev/sda")
	}
	return list, nil
}

// WipesState reports whether runink.wipe refers to a node's state.
func (c Config) WipesState() bool { return strings.HasPrefix(c.Wipe, "state:") }

func (c Config) checkInstall() error {
	if c.Install == "" {
		if c.Wipe != "" && !c.WipesState() {
			return invalid("wipe", "a disk to wipe is specified, but no disk to install on").WithHint("add runink.install=…, or remove runink.wipe")
		}
		return nil
	}
	kind, v, ok := strings.Cut(c.Install, ":")
	if !ok || v == "" || (kind != "serial" && kind != "wwn" && kind != "path") {
		return invalid("install", "%q must be serial:…, wwn:… or path:…", c.Install).WithHint("specify a disk, such as path:/dev/sda; if it does not exist, the console lists the available disks")
	}
	if kind == "path" && (!strings.HasPrefix(v, "/dev/") || strings.Contains(v, "..")) {
		return invalid("install", "%q is not under /dev", v).WithHint("use a device path such as path:/dev/sda")
	}
	if c.State != "" && c.State != "part:"+StatePartition {
		return invalid("state", "the installation disk also holds the state").WithHint("omit runink.state when runink.install is set")
	}
	return nil
}

func (c Config) checkTimeScale() error {
	if math.IsNaN(float64(c.TimeScale)) || c.TimeScale < 1 || c.TimeScale > 100 {
		return invalid("timescale", "%v is out of range", c.TimeScale).WithHint("use a factor from 1 to 100; the default is 1")
	}
	return nil
}

func (c Config) checkIPs() error {
	for _, ip := range c.IP {
		if !isInterfaceRef(ip.Interface) {
			return invalid("ip", "invalid interface name %q", ip.Interface).WithHint(interfaceHint)
		}
		a := ip.Address.Addr()
		if !ip.Address.IsValid() || a.Is4In6() || a.IsUnspecified() || a.IsMulticast() || a.IsLoopback() || a.Zone() != "" {
			return invalid("ip", "%s cannot be a node's address", ip.Address).WithHint("use an address of this machine with its prefix length, such as 10.0.2.15/24")
		}
		if g := ip.Gateway; g.IsValid() && g.Is4() != a.Is4() {
			return invalid("ip", "gateway %s and address %s are in different address families", g, a).WithHint("use one runink.ip per address family")
		}
	}
	return nil
}

// maxNTP is the maximum number of NTP servers. It is more than any site needs, and limits the time spent waiting for
// unresponsive servers.
const maxNTP = 8

func (c Config) checkNTP() error {
	for _, s := range c.NTP {
		if a, err := netip.ParseAddr(s); !isHost(s) || err == nil && (a.IsUnspecified() || a.IsMulticast()) {
			return invalid("ntp", "%q is not a host name or an IP address", s).WithHint("use runink.ntp=HOST[,HOST…] without ports, such as runink.ntp=10.0.0.1,ntp.example.org")
		}
	}
	if len(c.NTP) > maxNTP {
		return invalid("ntp", "%d servers exceed the limit of %d", len(c.NTP), maxNTP).WithHint("keep only the nearest servers")
	}
	return nil
}

const netbootHint = "use this node's IPv4 address on the network of the machines to boot, such as runink.netboot=10.0.0.5"

func setNetboot(c *Config, v string) error {
	a, err := netip.ParseAddr(v)
	if err != nil {
		return invalid("netboot", "%q is not an IP address", v).WithHint(netbootHint)
	}
	c.Netboot = a
	return nil
}

// checkNetboot allows the netboot service only on control nodes, because the service hands out tokens and workers
// may not request them.
func (c Config) checkNetboot() error {
	a := c.Netboot
	switch {
	case !a.IsValid():
		return nil
	case !a.Is4() || !a.IsGlobalUnicast() || a == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return invalid("netboot", "%s is not a usable IPv4 address for network boot", a).WithHint(netbootHint)
	case !c.Role.Control():
		return invalid("netboot", "only allowed on control nodes, but this node's role is %s", c.Role).
			WithHint("set it on a control node, or run `runink netboot` with its own key on any Linux host")
	}
	return nil
}

// isInterface reports whether s is an ASCII interface name that the kernel accepts.
func isInterface(s string) bool {
	if s == "" || len(s) > 15 || s == "." || s == ".." {
		return false
	}
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune("/:%\"", r) })
}

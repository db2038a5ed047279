package nodecfg

import (
	"net/netip"
)

// Values of runink.enroll.
const (
	EnrollBeside = "yes"  // the site's keys beside the vendor's
	EnrollOnly   = "only" // the site's keys alone
)

func setSigner(c *Config, v string) error {
	if !IsPin(v) {
		return invalid("signer", "%q is not sha256: and 64 hexadecimal digits", v).WithHint("`runink image keys` printed it")
	}
	c.Signer = v
	return nil
}

func setEnroll(c *Config, v string) error {
	if v != EnrollBeside && v != EnrollOnly {
		return invalid("enroll", "%q is neither yes nor only", v).WithHint("yes keeps the vendor's certificates beside the site's, and only drops them")
	}
	c.Enroll = v
	return nil
}

func setBootHost(c *Config, v string) (err error) {
	if a, err := netip.ParseAddr(v); err == nil {
		c.BootHost = netip.AddrPortFrom(a, PortNetboot)
		return nil
	}
	if c.BootHost, err = netip.ParseAddrPort(v); err != nil || c.BootHost.Port() == 0 {
		return invalid("boothost", "%q is neither ADDRESS nor ADDRESS:PORT", v).WithHint("give what `runink netboot --listen` has")
	}
	return nil
}

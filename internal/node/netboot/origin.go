package netboot

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
)

// Origin tells a machine how it was booted, so that it can ask for another boot.
type Origin struct {
	MAC      net.HardwareAddr
	UUID     string // empty if the firmware has none
	Firmware Firmware
	Server   netip.AddrPort
	// Repeats counts the boots that came shortly before this one. A diskless machine cannot count them itself.
	Repeats int
}

// The kernel arguments of an Origin. The first is PXELINUX's. Images of all releases ignore arguments with that prefix
// and omit them from an installed disk, whereas they reject an unknown runink.* argument.
const (
	macArg      = "BOOTIF=01-"
	uuidArg     = "BOOTIF_UUID="
	platformArg = "BOOTIF_PLATFORM="
	serverArg   = "BOOTIF_SERVER="
	repeatsArg  = "BOOTIF_REPEATS="
)

func (h *httpServer) originArgs(m Machine) string {
	return strings.Join([]string{
		macArg + strings.ReplaceAll(m.MAC, ":", "-"),
		uuidArg + m.UUID,
		platformArg + platformOf(m.Firmware),
		serverArg + strings.TrimPrefix(h.base, "http://"),
		repeatsArg + strconv.Itoa(h.boots.add(m.MAC)),
	}, " ")
}

// ParseOrigin returns the origin in a kernel command line, or nil if this server did not boot the machine.
func ParseOrigin(cmdline string) (*Origin, error) {
	if !strings.Contains(cmdline, serverArg) {
		return nil, nil
	}
	var o Origin
	for arg := range strings.FieldsSeq(cmdline) {
		var err error
		if v, ok := strings.CutPrefix(arg, macArg); ok {
			o.MAC, err = net.ParseMAC(v)
		} else if v, ok := strings.CutPrefix(arg, uuidArg); ok {
			o.UUID = v
		} else if v, ok := strings.CutPrefix(arg, platformArg); ok {
			if o.Firmware, ok = firmwareFrom(v); !ok {
				err = errors.New("must be efi or pcbios")
			}
		} else if v, ok := strings.CutPrefix(arg, serverArg); ok {
			o.Server, err = netip.ParseAddrPort(v)
		} else if v, ok := strings.CutPrefix(arg, repeatsArg); ok {
			o.Repeats, err = strconv.Atoi(v)
		}
		if err != nil {
			return nil, errs.E(errs.Invalid, "parse kernel argument "+arg, "%w", err)
		}
	}
	return &o, nil
}

// FetchConfig asks for the machine's boot script, and returns its kernel arguments, which include a new token.
func (o *Origin) FetchConfig(ctx context.Context) (nodecfg.Config, error) {
	script, err := o.fetch(ctx, machinePath(Machine{MAC: o.MAC.String(), UUID: o.UUID, Firmware: o.Firmware}))
	if err != nil {
		return nodecfg.Config{}, err
	}
	for line := range strings.Lines(string(script)) {
		if strings.HasPrefix(line, "kernel ") {
			return nodecfg.Parse(line)
		}
	}
	return nodecfg.Config{}, errs.E(errs.Unavailable, "ask the boot server", "it has no token for this machine").WithHint("its log shows why")
}

// repeatWindow is the longest time after which another boot counts as a repeat.
const repeatWindow = 30 * time.Minute

// bootCounter counts the recent boots of admitted machines.
type bootCounter struct {
	mu    sync.Mutex
	byMAC map[string]recentBoots
}

type recentBoots struct {
	count int
	last  time.Time
}

// add records a boot, and returns the number of earlier ones.
func (c *bootCounter) add(mac string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	mapsx.Init(&c.byMAC)
	now := time.Now()
	maps.DeleteFunc(c.byMAC, func(_ string, b recentBoots) bool { return now.Sub(b.last) > repeatWindow })
	earlier := c.byMAC[mac].count
	c.byMAC[mac] = recentBoots{earlier + 1, now}
	return earlier
}

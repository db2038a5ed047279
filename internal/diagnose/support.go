package diagnose

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/crash"
	"github.com/runink/runink/internal/nodecfg"
)

// collected are the patterns of the files that an archive has.
func collected() []string {
	return []string{
		nodecfg.ImageFile, nodecfg.NetFile, nodecfg.ResolvFile, nodecfg.ClockFile, nodecfg.UpgradeFile, crash.File,
		nodecfg.StatusDir + "/*.json", nodecfg.LogDir + "/*.log", nodecfg.LogDir + "/*.log.1",
		"/proc/cmdline", "/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/meminfo", "/proc/pressure/*", "/proc/modules",
		"/proc/mounts", "/proc/diskstats", "/proc/interrupts",
		"/proc/net/dev", "/proc/net/route", "/proc/net/ipv6_route", "/proc/net/arp", "/proc/net/snmp", "/proc/net/bonding/*",
		"/sys/devices/system/edac/mc/mc*/?e_count",
	}
}

// source makes the text of one file of an archive.
type source func() (string, error)

// support adds the machine's files to some sources, and packs them. A source that fails has its error as its last line.
func support(machine fs.FS, sources map[string]source) (*v1.SupportArchive, error) {
	sources["hardware.json"] = func() (string, error) { return protojson.Format(hardware(machine)), nil }
	for _, pattern := range collected() {
		for _, name := range glob(machine, pattern) {
			sources[name] = func() (string, error) {
				text, err := fs.ReadFile(machine, name)
				return string(text), err
			}
		}
	}
	var out bytes.Buffer
	packed := gzip.NewWriter(&out)
	archive := tar.NewWriter(packed)
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		text, err := sources[name]()
		if err != nil {
			text += fmt.Sprintln("runink: not read:", err)
		}
		text = clean(text)
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now().Truncate(time.Second)}); err != nil {
			return nil, err
		}
		if _, err := archive.Write([]byte(text)); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), packed.Close())
	return &v1.SupportArchive{Data: out.Bytes()}, err
}

// firewall lists the rules of nftables as the kernel's expressions.
func firewall() (string, error) {
	var text strings.Builder
	var conn nftables.Conn
	chains, err := conn.ListChains()
	for _, c := range chains {
		fmt.Fprintln(&text, "table", c.Table.Name, "chain", c.Name)
		rules, rulesErr := conn.GetRules(c.Table, c)
		err = errors.Join(err, rulesErr)
		for _, r := range rules {
			for _, e := range r.Exprs {
				fmt.Fprintf(&text, " %T%+[1]v", e)
			}
			text.WriteByte('\n')
		}
	}
	return strings.NewReplacer("*expr.", "", "&", "").Replace(text.String()), err
}

package diagnose

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/google/nftables"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/crash"
	"github.com/runink/runink/internal/node/nodecfg"
)

// supportFilePatterns returns the glob patterns of the files to include in a support archive.
func supportFilePatterns() []string {
	return []string{
		nodecfg.ImageFile, nodecfg.NetFile, nodecfg.ResolvFile, nodecfg.ClockFile, nodecfg.UpgradeFile, crash.File,
		nodecfg.StatusDir + "/*.json", nodecfg.LogDir + "/*.log", nodecfg.LogDir + "/*.log.1",
		"/proc/cmdline", "/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/meminfo", "/proc/pressure/*", "/proc/modules",
		"/proc/mounts", "/proc/diskstats", "/proc/interrupts",
		"/proc/net/dev", "/proc/net/route", "/proc/net/ipv6_route", "/proc/net/arp", "/proc/net/snmp", "/proc/net/bonding/*",
		"/sys/devices/system/edac/mc/mc*/?e_count",
	}
}

// source produces the contents of one file in the archive.
type source func() (string, error)

// supportArchive packs the given sources and the machine's files into an archive. If a source fails, its error is
// appended as the last line of its file.
func supportArchive(machine fs.FS, sources map[string]source) (*v1.SupportArchive, error) {
	sources["hardware.json"] = func() (string, error) { return protojson.Format(hardware(machine)), nil }
	for _, pattern := range supportFilePatterns() {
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
	for name, source := range mapsx.Sorted(sources) {
		text, err := source()
		if err != nil {
			text += fmt.Sprintln("runink: not read:", err)
		}
		text = sanitize(text)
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

// firewall lists the nftables rules as raw kernel expressions.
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

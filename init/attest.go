package pid1

import (
	"context"
	"os"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/nodecfg"
)

// attests reports whether the node can join whenever it has to, without a person.
func (m *machine) attests() bool { return m.cfg.Attest && m.cfg.Token == "" }

// attest waits until the cluster has accepted this boot.
func (m *machine) attest(ctx context.Context) error {
	if _, err := os.Stat(nodecfg.RecordFile); err == nil {
		return nil
	}
	return m.withNetwork(ctx, "attest")
}

// learnName completes the configuration of a worker without a name from its machine's record.
func (m *machine) learnName(ctx context.Context) error {
	if m.cfg.Node != "" {
		return nil
	}
	if err := m.attest(ctx); err != nil {
		return err
	}
	words, err := readBounded(nodecfg.RecordFile)
	if err != nil {
		return err
	}
	m.sources = append(m.sources, nodecfg.Source{Name: nodecfg.MachineRecord, Text: words})
	if m.cfg, err = nodecfg.ParseSources(m.sources...); err != nil {
		return err
	}
	m.log.Info("attested", "node", m.cfg.Node)
	if err := unix.Sethostname([]byte(m.cfg.Node)); err != nil {
		return os.NewSyscallError("sethostname", err)
	}
	return nodecfg.Save(nodecfg.ConfigFile, m.cfg)
}

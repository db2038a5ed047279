package systems

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/extension"
)

// Kernel describes the kernel that a Cache loads extensions into.
type Kernel struct {
	Release string
	// Record is the file that lists the loaded builds. It must survive an agent restart but not a reboot.
	Record  string
	Devices func() ([]string, error) // returns the modaliases of the node's devices
	// Load loads the extension mounted at root. It is called again for each new mount.
	Load func(root string) error
	// DaemonDir holds the state of the extensions' daemons, and has the same lifetime as Record. If it is empty,
	// no daemons run.
	DaemonDir   string
	DaemonGroup string // the daemons' cgroup
	// DisabledReason is the reason why the node does not load extensions. It is empty if the node loads them.
	DisabledReason string
}

// selection is the result of matching the cluster's extensions against this node.
type selection struct {
	builds  map[string]*v1.SystemVersion // by extension name
	refused []string
	err     error
}

// selectBuilds selects the extension builds for this node. A build that is already loaded stays selected regardless
// of what the cluster offers, because the libraries must match the modules in the kernel.
func (k *Kernel) selectBuilds(offered []*v1.Extension) (c selection) {
	if k == nil {
		return c
	}
	c.builds, c.err = readMap[*v1.SystemVersion](k.Record)
	devices := sync.OnceValues(k.Devices)
	for _, x := range offered {
		if c.builds[x.Name] != nil {
			continue
		}
		var kernels, patterns []string
		for _, b := range x.Builds {
			kernels, patterns = append(kernels, b.Kernel), append(patterns, b.Devices...)
		}
		if x.Selector == "" {
			aliases, err := devices()
			c.err = cmp.Or(c.err, err)
			if !extension.Matches(patterns, aliases) {
				continue
			}
		}
		switch index := slices.Index(kernels, k.Release); {
		case k.DisabledReason != "":
			c.refused = append(c.refused, "extension "+x.Name+": "+k.DisabledReason)
		case index < 0:
			c.err = fmt.Errorf("extension %s: built for kernel %s, but this node runs %s; run `runink extension build` with this node's --image, and upload the result",
				x.Name, strings.Join(kernels, " and "), k.Release)
		default:
			c.builds[x.Name] = x.Builds[index]
		}
	}
	return c
}

func (c selection) names() []string { return slices.Sorted(maps.Keys(c.builds)) }

// load loads a mounted extension and adds it to Kernel.Record.
func (c *Cache) load(m Mount, v *v1.SystemVersion) error {
	k := c.cfg.Kernel
	c.mu.Lock()
	chosen := maps.Clone(c.selected.builds)
	c.mu.Unlock()
	maps.DeleteFunc(chosen, func(_ string, b *v1.SystemVersion) bool { return b.Digest != v.Digest })
	if len(chosen) == 0 {
		return errUnwanted
	}
	loaded, err := readMap[*v1.SystemVersion](k.Record)
	if err == nil {
		err = k.Load(m.Root())
	}
	maps.Copy(loaded, chosen)
	if err == nil {
		err = writeMap(k.Record, loaded)
	}
	return err
}

// Mounted lists which of the node's wanted systems and extensions are mounted.
type Mounted struct {
	Systems    []string          // names
	Extensions map[string]string // digests, by name
	Roots      []string          // mount points of the extensions
	Failing    []string          // problems that an operator should know about, but that do not stop the node from accepting work
}

// Mounted returns the current state.
func (c *Cache) Mounted() Mounted {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := Mounted{Extensions: map[string]string{}, Failing: slices.Clone(c.selected.refused)}
	if time.Since(c.lastCorruptionAt) < time.Hour {
		all.Failing = append(all.Failing, c.lastCorruption.Error())
	}
	for _, s := range c.wanted {
		if c.mounts[s.Current.GetDigest()] != nil {
			all.Systems = append(all.Systems, s.Name)
		}
	}
	for _, name := range c.selected.names() {
		if digest := c.selected.builds[name].Digest; c.mounts[digest] != nil {
			all.Extensions[name], all.Roots = digest, append(all.Roots, c.mounts[digest].Root())
		}
	}
	return all
}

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
	"github.com/runink/runink/internal/extension"
)

// Kernel is what a cache loads extensions into.
type Kernel struct {
	Release string
	// Record is the file with the loaded builds. It must outlive the agent, and end with the boot.
	Record  string
	Devices func() ([]string, error) // their aliases
	// Load gets the folder of a mounted extension. It is called again for each new mount.
	Load func(root string) error
	// Refusal says why the node loads none; empty: it does.
	Refusal string
}

// choice is what a node makes of the cluster's extensions.
type choice struct {
	builds  map[string]*v1.SystemVersion // by name
	refused []string
	err     error
}

// choose keeps a loaded build whatever the cluster has, because libraries must match the modules in the kernel.
func (k *Kernel) choose(offered []*v1.Extension) (c choice) {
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
			if c.err = cmp.Or(c.err, err); !extension.Matches(patterns, aliases) {
				continue
			}
		}
		switch at := slices.Index(kernels, k.Release); {
		case k.Refusal != "":
			c.refused = append(c.refused, "extension "+x.Name+": "+k.Refusal)
		case at < 0:
			c.err = fmt.Errorf("extension %s: it was built for kernel %s, and this node runs %s; run `runink extension build` with this node's --image, and put the result",
				x.Name, strings.Join(kernels, " and "), k.Release)
		default:
			c.builds[x.Name] = x.Builds[at]
		}
	}
	return c
}

func (c choice) names() []string { return slices.Sorted(maps.Keys(c.builds)) }

// load loads a mounted extension, and records that.
func (c *Cache) load(m Mount, v *v1.SystemVersion) error {
	k := c.cfg.Kernel
	c.mu.Lock()
	chosen := maps.Clone(c.chosen.builds)
	c.mu.Unlock()
	if maps.DeleteFunc(chosen, func(_ string, b *v1.SystemVersion) bool { return b.Digest != v.Digest }); len(chosen) == 0 {
		return errUnwanted
	}
	loaded, err := readMap[*v1.SystemVersion](k.Record)
	if err == nil {
		err = k.Load(m.Root())
	}
	if maps.Copy(loaded, chosen); err == nil {
		err = writeMap(k.Record, loaded)
	}
	return err
}

// Mounted is what the node has of what it should have.
type Mounted struct {
	Systems    []string          // names
	Extensions map[string]string // digests, by name
	Roots      []string          // the folders of the extensions
	Failing    []string          // what an operator should know, although the node takes work
}

// Mounted returns the present state.
func (c *Cache) Mounted() Mounted {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := Mounted{Extensions: map[string]string{}, Failing: slices.Clone(c.chosen.refused)}
	if time.Since(c.damagedAt) < time.Hour {
		all.Failing = append(all.Failing, c.damage.Error())
	}
	for _, s := range c.wanted {
		if c.mounts[s.Current.GetDigest()] != nil {
			all.Systems = append(all.Systems, s.Name)
		}
	}
	for _, name := range c.chosen.names() {
		if digest := c.chosen.builds[name].Digest; c.mounts[digest] != nil {
			all.Extensions[name], all.Roots = digest, append(all.Roots, c.mounts[digest].Root())
		}
	}
	return all
}

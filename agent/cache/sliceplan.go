package cache

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// SlicePlan holds the details of a slice's plan that the agent needs.
type SlicePlan struct {
	Pipeline string
	Steps    []string
	Metrics  *plan.Metrics  // nil if the slice's program serves no metrics
	External *plan.External // nil if the slice has no external step
}

// BundleDir returns the directory of an unpacked bundle. It does not check that the bundle is present.
func (c *Cache) BundleDir(digest string) (string, error) {
	name, err := DigestHex(digest)
	return filepath.Join(c.dir, "bundles", name), err
}

// ReadPlan reads the details of a slice from the unpacked bundle with the given digest. If it is given the
// members of a process, it combines their details.
func (c *Cache) ReadPlan(digest string, members ...string) (SlicePlan, error) {
	dir, err := c.BundleDir(digest)
	if err != nil {
		return SlicePlan{}, err
	}
	p, err := loadPlanPart(dir, members[0])
	if err != nil {
		return SlicePlan{}, err
	}
	out := SlicePlan{Pipeline: p.Name}
	for _, slice := range members {
		planned := p.FindSlice(slice)
		if planned == nil {
			return SlicePlan{}, fmt.Errorf("the plan does not contain slice %s", slice)
		}
		for _, name := range planned.Blocks {
			out.Steps = slicesx.AppendNew(out.Steps, name)
			if b := p.Find(name); b != nil && b.Metrics != nil {
				out.Metrics = b.Metrics
			}
			if b := p.Find(name); b != nil && b.IsExternal() {
				out.External = b.Step.External
			}
		}
	}
	return out, nil
}

// loadPlanPart reads the part of a bundle's plan that contains the slice, or the whole plan if there is no such
// part.
func loadPlanPart(bundle, slice string) (*plan.Plan, error) {
	switch f, err := os.Open(filepath.Join(bundle, plan.PartsFile)); {
	case err == nil:
		defer f.Close()
		if p, err := plan.ReadPart(f, slice); p != nil || err != nil {
			return p, err
		}
	case !errors.Is(err, os.ErrNotExist):
		return nil, err
	}
	raw, err := os.ReadFile(filepath.Join(bundle, "plan.json"))
	if err != nil {
		return nil, err
	}
	p := &plan.Plan{}
	return p, json.Unmarshal(raw, p)
}

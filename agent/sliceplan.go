package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/plan"
)

// slicePlan is what logs and metrics need to know of a slice's plan.
type slicePlan struct {
	pipeline string
	steps    []string
	metrics  *plan.Metrics // nil: its program serves none
}

// bundleDir is the folder of the attempt's unpacked bundle.
func (t *attempt) bundleDir() (string, error) {
	name, err := hexOf(t.bundle)
	return filepath.Join(t.a.cfg.Dir, "cache", "bundles", name), err
}

func (t *attempt) readPlan() (slicePlan, error) {
	dir, err := t.bundleDir()
	if err != nil {
		return slicePlan{}, err
	}
	_, slice, _ := t.key()
	p, err := planWith(dir, slice)
	if err != nil {
		return slicePlan{}, err
	}
	for _, s := range p.Slices {
		if s.Name != slice {
			continue
		}
		out := slicePlan{pipeline: p.Name, steps: s.Blocks}
		for _, name := range s.Blocks {
			if b := p.Find(name); b != nil && b.Metrics != nil {
				out.metrics = b.Metrics
			}
		}
		return out, nil
	}
	return slicePlan{}, fmt.Errorf("the plan has no slice %s", slice)
}

// planWith reads the part of a bundle's plan that has the slice, or the whole plan if there is no such part.
func planWith(bundle, slice string) (*plan.Plan, error) {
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

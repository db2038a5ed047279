package main

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/units"
)

// This file validates a submission as far as possible before anything is uploaded. The control plane validates it
// again and makes the final decision.

// herdOf returns the herd that a plan runs in, from the plan or the --herd flag.
func herdOf(p *plan.Plan, flag string) (string, error) {
	const op = "run"
	switch {
	case flag == "" && p.Herd == "":
		return "", errs.E(errs.Invalid, op, "the pipeline does not specify a herd").WithField("--herd").WithHint("add --herd NAME, or @herd(\"name\") above Feature")
	case flag == "":
		return p.Herd, nil
	case p.Herd != "" && p.Herd != flag:
		return "", errs.E(errs.Invalid, op, "the pipeline belongs to herd %s, not %s", p.Herd, flag).WithField("--herd").
			WithHint("omit --herd, or change @herd and rebuild the pipeline")
	}
	return flag, nil
}

// checkAdmission rejects a plan if its herd does not exist or if a single region exceeds the herd's quota.
func checkAdmission(ctx context.Context, api *apiclient.Client, herd string, p *plan.Plan) error {
	const op = "run"
	h, err := v1.NewHerdServiceClient(api).Get(ctx, &v1.GetHerdRequest{Name: herd})
	if errs.KindOf(err) == errs.NotFound {
		return errs.E(errs.NotFound, op, "herd %q not found", herd).WithField("--herd").
			WithHint("run `runink herd list` to list herds; an operator can create this one with `runink herd put %s`", herd)
	}
	if err != nil {
		return err
	}
	need := make([]plan.Requires, len(p.Regions))
	for _, s := range p.Slices {
		n := &need[s.Region]
		n.MilliCPU += orDefault(s.Requires.MilliCPU, plan.DefaultMilliCPU)
		n.Memory += orDefault(s.Requires.Memory, plan.DefaultMemory)
		n.Disk += s.Requires.Disk
	}
	q := h.GetQuota()
	for i := range need {
		for _, d := range []struct {
			name         string
			wants, quota int64
			show         func(int64) string
		}{
			{"cpu", need[i].MilliCPU, q.GetMilliCpu(), units.CPU},
			{"memory", need[i].Memory, q.GetMemory(), units.Size},
			{"disk", need[i].Disk, q.GetDisk(), units.Size},
		} {
			if d.quota > 0 && d.wants > d.quota {
				return errs.E(errs.Exhausted, op, "region %d requires %s %s, but herd %s has a total quota of %s", i, d.name, d.show(d.wants), herd, d.show(d.quota)).
					WithField("@requires").WithHint("lower @requires, or ask an operator to raise the quota: runink herd put %s --%s …", herd, d.name)
			}
		}
	}
	return nil
}

func orDefault(n, fallback int64) int64 {
	if n == 0 {
		return fallback
	}
	return n
}

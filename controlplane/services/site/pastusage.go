package site

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/slurm/job"
)

// Imported usage is recorded apart from the cluster's own, so that a later import can replace it.
const (
	cmdImportUsage = "site.import-usage"
	// importedSuffix follows the key of a user's own fair-share usage.
	importedSuffix = "/imported"
	// importedMeters holds the part of each budget's meter that was imported.
	importedMeters barn.Table[model.Meter] = Prefix + "imported/"
)

// ImportUsage implements SiteService.
func (s *server) ImportUsage(ctx context.Context, req *v1.ImportUsageRequest) (*v1.ImportUsageResponse, error) {
	return &v1.ImportUsageResponse{}, s.h.Propose(ctx, cmdImportUsage, req, req.GetRequestId(), nil)
}

func importUsage(tx *barn.Tx, meta barn.Meta, req *v1.ImportUsageRequest) (any, error) {
	tx.Audit(map[string]string{"usage": fmt.Sprint(len(req.Usage), " entries")})
	measured := time.Unix(min(req.Time, meta.Time.Unix()), 0)
	for _, u := range req.Usage {
		if err := cmp.Or(importFairShare(tx, measured, u), importIntoBudget(tx, measured, meta.Time, u)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func importFairShare(tx *barn.Tx, measured time.Time, u *v1.PastUsage) error {
	herd, user, _ := job.BudgetScope(u.Name)
	if user == "" {
		return nil
	}
	if err := identity.RequireHerd(tx, "import usage", herd); err != nil {
		return err
	}
	return barn.Put(tx, model.UsePrefix+herd+"/"+user+importedSuffix, scheduler.Usage{Seconds: float64(u.FairShareSeconds), At: measured.Unix()})
}

// ownerOfUsage returns the key of the user's own usage, given that key or the key of the imported usage.
func ownerOfUsage(key string) string {
	if owner, isImported := strings.CutSuffix(key, importedSuffix); isImported && strings.Contains(strings.TrimPrefix(owner, model.UsePrefix), "/") {
		return owner
	}
	return key
}

func importIntoBudget(tx *barn.Tx, measured, now time.Time, u *v1.PastUsage) error {
	total, hasBudget, err := model.Meters.Get(tx, u.Name)
	if err != nil || !hasBudget {
		return err
	}
	earlier, _, err := importedMeters.Get(tx, u.Name)
	if err != nil {
		return err
	}
	imported := model.Meter{Period: total.Period, HalfLife: total.HalfLife, At: measured.UnixMilli(), Seconds: [2]float64{float64(u.CpuSeconds), float64(u.GpuSeconds)}}
	total, earlier, imported = total.AdvancedTo(now), earlier.AdvancedTo(now), imported.AdvancedTo(now)
	for i := range total.Seconds {
		total.Seconds[i] = max(0, total.Seconds[i]-earlier.Seconds[i]) + imported.Seconds[i]
	}
	return cmp.Or(model.Meters.Put(tx, u.Name, total), importedMeters.Put(tx, u.Name, imported))
}

// alignImportedMeter makes the imported part of a budget's usage decay like the budget's new meter. If an operator has
// lowered the usage, the imported part shrinks to fit.
func alignImportedMeter(tx *barn.Tx, now time.Time, name string, total model.Meter) error {
	imported, exists, err := importedMeters.Get(tx, name)
	if err != nil || !exists {
		return err
	}
	imported = imported.AdvancedTo(now)
	imported.Period, imported.HalfLife = total.Period, total.HalfLife
	for i, seconds := range total.Seconds {
		imported.Seconds[i] = min(imported.Seconds[i], seconds)
	}
	return importedMeters.Put(tx, name, imported)
}

package site

import (
	"cmp"
	"fmt"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// budgets holds the limits. Each budget has its usage in model.Meters, under the same name.
const budgets barn.Table[*v1.Budget] = Prefix + "budget/"

// Budgets returns all budgets with their usage, sorted by name.
func Budgets(r barn.Reader, now time.Time) ([]*v1.Budget, error) {
	all, err := budgets.List(r, "")
	for _, b := range all {
		m, _, meterErr := model.Meters.Get(r, b.Name)
		used := m.AdvancedTo(now).Seconds
		b.UsedCpuSeconds, b.UsedGpuSeconds, err = new(int64(used[0])), new(int64(used[1])), cmp.Or(err, meterErr)
	}
	return all, err
}

func balances(r barn.Reader, now time.Time) (scheduler.Budgets, error) {
	all, err := Budgets(r, now.Truncate(time.Second))
	if len(all) == 0 {
		return scheduler.Budgets{}, err
	}
	left := func(limit, used *int64) int64 {
		if limit == nil {
			return scheduler.Unlimited
		}
		return 1000 * (*limit - *used)
	}
	out := scheduler.Budgets{At: now.Unix(), Balances: map[string]scheduler.Billed{}}
	for _, b := range all {
		out.Balances[b.Name] = scheduler.Billed{left(b.CpuSeconds, b.UsedCpuSeconds), left(b.GpuSeconds, b.UsedGpuSeconds)}
	}
	return out, err
}

// putBudgets stores budgets. A new budget also pays for what is already running, from now on.
func putBudgets(tx *barn.Tx, now time.Time, all []*v1.Budget) error {
	if len(all) == 0 {
		return nil
	}
	rates, err := model.CurrentRates(tx)
	for i := 0; err == nil && i < len(all); i++ {
		err = putBudget(tx, now, all[i], rates[all[i].Name])
	}
	return err
}

func putBudget(tx *barn.Tx, now time.Time, b *v1.Budget, rate scheduler.Billed) error {
	m, _, err := model.Meters.Get(tx, b.Name)
	if err := cmp.Or(err, checkBudget(tx, b)); err != nil {
		return err
	}
	m = m.AdvancedTo(now)
	m.Period, m.HalfLife, m.Rate = b.Period, b.HalfLifeSeconds, rate
	for i, used := range []*int64{b.UsedCpuSeconds, b.UsedGpuSeconds} {
		if used != nil {
			m.Seconds[i] = float64(*used)
		}
	}
	b.UsedCpuSeconds, b.UsedGpuSeconds = nil, nil
	tx.Audit(map[string]string{"budget " + b.Name: fmt.Sprintf("%.0f of %d CPU seconds, %.0f of %d GPU seconds", m.Seconds[0], b.GetCpuSeconds(), m.Seconds[1], b.GetGpuSeconds())})
	return cmp.Or(budgets.Put(tx, b.Name, b), model.Meters.Put(tx, b.Name, m), alignImportedMeter(tx, now, b.Name, m))
}

func checkBudget(tx *barn.Tx, b *v1.Budget) error {
	op := "put budget " + b.Name
	herd, user, qos := job.BudgetScope(b.Name)
	_, hasUser := tx.Get(string(users) + user)
	_, hasQOS := tx.Get(string(qosTable) + qos)
	switch {
	case b.CpuSeconds == nil && b.GpuSeconds == nil:
		return errs.E(errs.Invalid, op, "the budget has no limit").WithHint("specify CPU hours, GPU hours or both")
	case user != "" && !hasUser:
		return errs.E(errs.NotFound, op, "user %q not found", user).WithField("name").WithHint("list the users with `runink user list`")
	case qos == "":
		return identity.RequireHerd(tx, op, herd)
	case !hasQOS:
		return errs.E(errs.NotFound, op, "QOS %q not found", qos).WithField("name").WithHint("list the QOS with `runink qos list`")
	}
	return nil
}

// RestartMeters makes the meters agree with the placements in a backup. It must be called again after the current
// meters have been copied into the backup.
func RestartMeters(backup *barn.Tx) error {
	all, err := budgets.List(backup, "")
	if len(all) == 0 {
		return err
	}
	rates, ratesErr := model.CurrentRates(backup)
	for _, b := range all {
		m, _, meterErr := model.Meters.Get(backup, b.Name)
		if m.Rate = rates[b.Name]; m.Rate != (scheduler.Billed{}) {
			m.At = 0
		}
		err = cmp.Or(err, meterErr, model.Meters.Put(backup, b.Name, m))
	}
	return cmp.Or(err, ratesErr)
}

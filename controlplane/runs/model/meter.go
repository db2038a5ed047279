package model

import (
	"cmp"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
)

// Meters holds the usage of each budget, by the budget's name. It is outside the site's configuration, because a
// change there makes the scheduler reload its policy.
const Meters barn.Table[Meter] = "/job/meter/"

// Meter accumulates the CPU time and GPU time that are charged to a budget.
type Meter struct {
	Period   string `json:"period,omitempty"`    // copied from the budget
	HalfLife int64  `json:"half_life,omitempty"` // copied from the budget

	At      int64            `json:"at"`      // in Unix milliseconds; 0 after a restore, so that the outage is not charged
	Seconds [2]float64       `json:"seconds"` // of CPUs and GPUs, as of At
	Rate    scheduler.Billed `json:"rate"`    // in use since At
}

// AdvancedTo returns the meter as of now. The result is the same on every architecture.
func (m Meter) AdvancedTo(now time.Time) Meter {
	to := max(m.At, now.UnixMilli())
	from := cmp.Or(m.At, to)
	if start := periodStart(m.Period, now).UnixMilli(); start > from {
		from, m.Seconds = start, [2]float64{}
	}
	for i, rate := range m.Rate {
		if m.HalfLife == 0 {
			m.Seconds[i] += float64(float64(rate) * float64(to-from) / 1e6)
		} else { // Usage works in any unit of time.
			m.Seconds[i] = scheduler.Usage{Seconds: 1000 * m.Seconds[i], At: from, MilliCPU: rate}.AdvancedTo(to, 1000*m.HalfLife).Seconds / 1000
		}
	}
	m.At = to
	return m
}

// periodStart returns when the current period began, or the zero time if there are no periods.
func periodStart(period string, now time.Time) time.Time {
	year, month, day := now.UTC().Date()
	switch period {
	case "":
		return time.Time{}
	case "weekly":
		day -= int(now.UTC().Weekday())
	case "monthly":
		day = 1
	case "quarterly":
		month, day = month-(month-1)%3, 1
	case "yearly":
		month, day = time.January, 1
	}
	return time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
}

// Billed returns what a placed slice costs each second. The run must have Terms.
func (p *Placed) Billed(spec *Spec, slice string) scheduler.Billed {
	if p.Suspension.Since != 0 {
		return scheduler.Billed{}
	}
	return scheduler.BilledFor(spec.Terms, slice, p.Needs)
}

// Charge starts charging a placed slice to its budgets if sign is 1, and stops if sign is -1.
func Charge(tx *barn.Tx, now time.Time, spec *Spec, slice string, p *Placed, sign int64) error {
	return updateMeters(tx, now, spec, func(m *Meter) { m.Rate = m.Rate.Plus(p.Billed(spec, slice), sign) })
}

// Refund takes back what a slice was charged between its end and now.
func Refund(tx *barn.Tx, ended, now time.Time, spec *Spec, slice string, p *Placed) error {
	return updateMeters(tx, now, spec, func(m *Meter) {
		excess := Meter{Period: m.Period, HalfLife: m.HalfLife, At: ended.UnixMilli(), Rate: p.Billed(spec, slice)}.AdvancedTo(now)
		for i := range m.Seconds {
			m.Seconds[i] = max(0, m.Seconds[i]-excess.Seconds[i])
		}
	})
}

// updateMeters advances the meters of a run's budgets to now, and then changes them.
func updateMeters(tx *barn.Tx, now time.Time, spec *Spec, change func(*Meter)) error {
	if spec.Terms == nil {
		return nil
	}
	for _, name := range scheduler.BudgetNames(spec.Herd, spec.Terms) {
		m, exists, err := Meters.Get(tx, name)
		if exists && err == nil {
			m = m.AdvancedTo(now)
			change(&m)
			err = Meters.Put(tx, name, m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// CurrentRates returns what the placed slices cost each second, by the name of every budget that could pay for them.
func CurrentRates(r barn.Reader) (map[string]scheduler.Billed, error) {
	rates, specs := map[string]scheduler.Billed{}, map[string]*Spec{}
	return rates, barn.Each(r, PlacedPrefix, func(key string, p Placed) (err error) {
		_, run, slice := SplitPlaced(key)
		if specs[run] == nil {
			specs[run], _, err = barn.Get[*Spec](r, SpecPrefix+run)
		}
		if spec := specs[run]; spec != nil && spec.Terms != nil {
			for _, name := range scheduler.BudgetNames(spec.Herd, spec.Terms) {
				rates[name] = rates[name].Plus(p.Billed(spec, slice), 1)
			}
		}
		return err
	})
}

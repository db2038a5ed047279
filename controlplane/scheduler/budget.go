package scheduler

import (
	"fmt"
)

// The values of Reason.Dimension for a group that a budget cannot pay for.
const (
	OverBudget    = "budget"
	OverQOSBudget = "qos-budget"
)

// FirstJobSlice is the name of the slice that runs a job's script.
const FirstJobSlice = "batch"

// Billed holds thousandths of a CPU and thousandths of a GPU, or their products with seconds.
type Billed [2]int64

// Plus returns b + factor×o.
func (b Billed) Plus(o Billed, factor int64) Billed {
	return Billed{b[0] + factor*o[0], b[1] + factor*o[1]}
}

// BilledFor returns what a slice costs each second. A job's CPUs are counted by its partition's rules, so they are
// all charged to its first slice.
func BilledFor(t *Terms, slice string, needs Resources) Billed {
	b := Billed{needs.MilliCPU, 1000 * needs.Named.Get("gpu")}
	if t.isJob() {
		b[0] = 1000 * t.CPUs * int64(b2i(slice == FirstJobSlice))
	}
	return b
}

// Budgets holds what was left of each budget at the time At. A resource without a limit has the balance Unlimited.
type Budgets struct {
	At       int64
	Balances map[string]Billed // by budget name
}

// Unlimited is more than any run can cost.
const Unlimited = 1 << 62

// BudgetNames returns the names of the budgets that pay for a run, if they exist. See v1.Budget.
func BudgetNames(herd string, t *Terms) [3]string {
	return [...]string{herd, t.User + "@" + herd, "qos=" + t.QOS}
}

// pledgeKeys returns the ledger's keys in the order of BudgetNames.
func pledgeKeys(herd string, t *Terms) [3]usageKey {
	return [...]usageKey{{herd: herd, pledge: true}, {herd: herd, user: "@" + t.User, pledge: true}, {qos: t.QOS, pledge: true}}
}

// pledge sums the slices that have a time limit, such that they will cost ends - t×rate from any time t on. ends may
// wrap around, but that difference is still exact.
type pledge struct{ rate, ends Billed }

func (l ledger) addPledge(p *Placed, sign int64) {
	if p.Terms.Limit == 0 || p.Terms.NoPreempt || p.Started == 0 {
		return
	}
	rate := BilledFor(p.Terms, p.Slice.Name, p.Slice.Needs)
	for _, key := range pledgeKeys(p.Herd, p.Terms) {
		sum := l[key].pledge
		if sum = (pledge{sum.rate.Plus(rate, sign), sum.ends.Plus(rate, sign*p.Terms.endTime(p.Started))}); sum == (pledge{}) {
			delete(l, key)
		} else {
			l[key] = charge{pledge: sum}
		}
	}
}

// overBudget blocks a group unless each of its budgets can pay for it and for all running groups until their time
// limits, like Slurm's AccountingStorageEnforce=safe. Publishers and workers belong to runs that were already admitted.
func (w *workingState) overBudget(g *Group) (string, []Reason) {
	budgets, t := w.st.policy.Budgets, g.Terms
	if len(budgets.Balances) == 0 || t == nil || t.NoPreempt {
		return "", nil
	}
	rate, keys := BilledFor(t, FirstJobSlice, g.needs()), pledgeKeys(g.Herd, t)
	for i, name := range BudgetNames(g.Herd, t) {
		balance, exists := budgets.Balances[name]
		if !exists {
			continue
		}
		a, b := w.st.charged[keys[i]].pledge, w.charged[keys[i]].pledge
		pledged := a.ends.Plus(b.ends, 1).Plus(a.rate.Plus(b.rate, 1), -budgets.At)
		for k, resource := range [...]string{"cpu", "gpu"} {
			cost, left := rate[k]*max(1, t.Limit), max(0, balance[k]-max(0, pledged[k]))
			if cost <= left {
				continue
			}
			r := Reason{Dimension: OverBudget, Wanted: resource + " " + formatHours(cost), Available: formatHours(left)}
			if keys[i].herd == "" {
				r.Dimension = OverQOSBudget
			}
			if t.Limit == 0 {
				return fmt.Sprintf("budget %s has no %s time left", name, resource), []Reason{r}
			}
			return fmt.Sprintf("%s needs %s, and budget %s leaves %s", t.noun(), r.Wanted, name, r.Available), []Reason{r}
		}
	}
	return "", nil
}

func formatHours(billed int64) string { return fmt.Sprintf("%.2f hours", float64(billed)/3600e3) }

// UsedUp returns the name of a budget that can no longer pay for a slice, or "".
func (b Budgets) UsedUp(herd string, t *Terms, rate Billed) string {
	for _, name := range BudgetNames(herd, t) {
		if left, exists := b.Balances[name]; exists && (rate[0] > 0 && left[0] <= 0 || rate[1] > 0 && left[1] <= 0) {
			return name
		}
	}
	return ""
}

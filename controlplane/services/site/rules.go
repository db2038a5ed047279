package site

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// Tables that hold the scheduling rules.
const (
	accounts     barn.Table[*v1.JobAccount]      = Prefix + "account/"
	qosTable     barn.Table[*v1.QOS]             = Prefix + "qos/"
	filters      barn.Table[*v1.SubmitFilter]    = Prefix + "filter/"
	licences     barn.Table[*v1.Licence]         = Prefix + "licence/"
	reservations barn.Table[*v1.Reservation]     = Prefix + "reservation/"
	weights      barn.Table[*v1.PriorityWeights] = Prefix + "priority" // a single record
)

// DefaultWeights returns the priority weights of a new cluster. The maximum age and the half-life are Slurm's
// defaults. The weights are not: Slurm's default of 0 would leave shares and priorities without effect until an
// operator discovered the setting. Age has the same weight as fair share, so that even a heavy user's large job
// reaches the front of the queue after waiting for a week.
func DefaultWeights() *v1.PriorityWeights {
	const week = 7 * 24 * 60 * 60
	return &v1.PriorityWeights{Age: 10000, FairShare: 10000, Partition: 1000, Qos: 10000, MaxAgeSeconds: week, HalfLifeSeconds: week}
}

// Weights returns the configured priority weights, or the defaults.
func Weights(r barn.Reader) (*v1.PriorityWeights, error) {
	w, _, err := weights.Get(r, "")
	return cmp.Or(w, DefaultWeights()), err
}

// HalfLife returns the half-life of past usage, in seconds.
func HalfLife(r barn.Reader) (int64, error) {
	w, err := Weights(r)
	return w.HalfLifeSeconds, err
}

// SchedulerWeights converts the API's priority weights to the scheduler's.
func SchedulerWeights(w *v1.PriorityWeights) scheduler.Weights {
	return scheduler.Weights{
		Age: int64(w.Age), FairShare: int64(w.FairShare), Size: int64(w.Size), Partition: int64(w.Partition), QOS: int64(w.Qos), MaxAge: w.MaxAgeSeconds,
	}
}

// Account returns the rules for a herd's jobs, or nil if it has none.
func Account(r barn.Reader, herd string) (*v1.JobAccount, error) {
	a, _, err := accounts.Get(r, herd)
	return a, err
}

// QOS returns the QOS with the given name, or nil if it does not exist.
func QOS(r barn.Reader, name string) (*v1.QOS, error) {
	q, _, err := qosTable.Get(r, name)
	return q, err
}

// QOSOfAccount returns the named QOS for a herd's job or run, or the herd's default QOS if name is empty. account is
// the herd's account. The result may be nil: as in Slurm, an account without a QOS list uses the QOS "normal", which
// does not have to be defined.
//
// Errors: Denied if the herd may not use the QOS.
func QOSOfAccount(r barn.Reader, account *v1.JobAccount, herd, name string) (*v1.QOS, error) {
	allowed := account.GetQos()
	if at := slices.IndexFunc(allowed, func(q string) bool { return strings.EqualFold(q, name) }); at >= 0 && !slices.Contains(allowed, name) {
		name = allowed[at] // Slurm ignores the case.
	}
	switch {
	case len(allowed) == 0 && (name == "" || name == "normal"):
		return nil, nil
	case name == "":
		name = allowed[0]
	case !slices.Contains(allowed, name):
		return nil, errs.E(errs.Denied, "", "account %s has no QOS %.80q", herd, name).WithHint("use one of: %s", cmp.Or(strings.Join(allowed, ", "), "normal"))
	}
	return QOS(r, name)
}

// QOSOfHerd is like QOSOfAccount, but looks up the herd's account itself.
func QOSOfHerd(r barn.Reader, herd, name string) (*v1.QOS, error) {
	account, err := Account(r, herd)
	if err != nil {
		return nil, err
	}
	return QOSOfAccount(r, account, herd, name)
}

// Filters returns all submit filters, sorted by name.
func Filters(r barn.Reader) ([]*v1.SubmitFilter, error) { return filters.List(r, "") }

// Licences returns all licences, sorted by name.
func Licences(r barn.Reader) ([]*v1.Licence, error) { return licences.List(r, "") }

// Reservations returns the reservations that have not ended, sorted by name.
func Reservations(r barn.Reader, now time.Time) ([]*v1.Reservation, error) {
	all, err := reservations.List(r, "")
	return slices.DeleteFunc(all, func(x *v1.Reservation) bool { return x.End <= now.Unix() }), err
}

// Allowance returns the resources that a herd's jobs may borrow beyond its quota, and the cluster's licences as
// named resources.
func Allowance(r barn.Reader, herd string) (borrow scheduler.Resources, pool scheduler.Named, err error) {
	a, accountErr := Account(r, herd)
	all, err := Licences(r)
	counts := map[string]int64{}
	for _, l := range all {
		counts[scheduler.Licence+l.Name] = l.Count
	}
	return scheduler.ResourcesOf(a.GetBorrow()), scheduler.NamedOf(counts), cmp.Or(accountErr, err)
}

func readRules(r barn.Reader, s *v1.Site) error {
	var readErrs [5]error
	s.Accounts, readErrs[0] = accounts.List(r, "")
	s.Qos, readErrs[1] = qosTable.List(r, "")
	s.Licences, readErrs[2] = Licences(r)
	s.Reservations, readErrs[3] = reservations.List(r, "")
	s.Priority, readErrs[4] = Weights(r)
	return cmp.Or(readErrs[:]...)
}

func putRules(tx *barn.Tx, now time.Time, s *v1.Site) (err error) {
	for _, q := range s.Qos {
		tx.Audit(map[string]string{"qos " + q.Name: fmt.Sprint("tier ", q.Class.GetTier())})
		err = cmp.Or(err, keepIfOmitted(tx, qosTable, q.Name, &q.Rules, (*v1.QOS).GetRules))
		err = cmp.Or(err, checkNotNegative("put qos "+q.Name, q.MaxPerUser, q.MaxTotal, q.Rules.GetMaxPerJob()), qosTable.Put(tx, q.Name, q))
	}
	for _, a := range s.Accounts {
		err = cmp.Or(err, putAccount(tx, a))
	}
	for _, f := range s.Filters {
		tx.Audit(map[string]string{"filter " + f.Name: fmt.Sprint(f.When, " ", f.Set)})
		err = cmp.Or(err, filters.Put(tx, f.Name, f))
	}
	for _, l := range s.Licences {
		tx.Audit(map[string]string{"licence " + l.Name: fmt.Sprint(l.Count)})
		err = cmp.Or(err, licences.Put(tx, l.Name, l))
	}
	for _, r := range s.Reservations {
		err = cmp.Or(err, putReservation(tx, now, r))
	}
	if w := s.Priority; w != nil {
		tx.Audit(map[string]string{"priority": fmt.Sprintf("age %d, fair share %d, size %d, partition %d, qos %d", w.Age, w.FairShare, w.Size, w.Partition, w.Qos)})
		err = cmp.Or(err, weights.Put(tx, "", w))
	}
	return err
}

func checkNotNegative(op string, all ...*v1.Resources) error {
	for _, r := range all {
		for name, amount := range scheduler.ResourcesOf(r).All() {
			if amount < 0 {
				return errs.E(errs.Invalid, op, "the amount of %s is negative", name).WithHint("use 0 or a positive amount")
			}
		}
	}
	return nil
}

func putAccount(tx *barn.Tx, a *v1.JobAccount) error {
	op := "put account " + a.Name
	tx.Audit(map[string]string{"account " + a.Name: fmt.Sprintf("shares %d, qos %v", a.Shares, a.Qos)})
	for _, name := range a.Qos {
		if q, err := QOS(tx, name); q == nil {
			return cmp.Or[error](err, errs.E(errs.NotFound, op, "QOS %q not found", name).WithField("qos").WithHint("create it with `runink qos put %s`", name))
		}
	}
	return cmp.Or(identity.RequireHerd(tx, op, a.Name), checkNotNegative(op, a.Borrow), completeAccountNames(tx, a), accounts.Put(tx, a.Name, a))
}

// putReservation stores a reservation. Two reservations may not overlap on the same node, unless one of them is for
// maintenance.
func putReservation(tx *barn.Tx, now time.Time, r *v1.Reservation) error {
	op := "put reservation " + r.Name
	tx.Audit(map[string]string{"reservation " + r.Name: fmt.Sprintf("%d nodes from %d to %d", len(r.Nodes), r.Start, r.End)})
	switch {
	case r.End <= max(r.Start, now.Unix()):
		return errs.E(errs.Invalid, op, "the end time must be after the start time and in the future").WithField("end").WithHint("specify a later end time")
	case !r.Maintenance && len(r.Users)+len(r.Herds) == 0:
		return errs.E(errs.Invalid, op, "the reservation has no users or herds").WithField("users").WithHint("specify users or herds, or make it a maintenance window")
	}
	reservedNodes := map[string]bool{}
	for _, name := range r.Nodes {
		if _, ok, err := identity.ReadNode(tx, name); !ok {
			return cmp.Or[error](err, errs.E(errs.NotFound, op, "node %q not found", name).WithField("nodes").WithHint("list the nodes with `runink node list`"))
		}
		reservedNodes[name] = true
	}
	for _, name := range r.Users {
		if _, ok, err := users.Get(tx, name); !ok {
			return cmp.Or[error](err, errs.E(errs.NotFound, op, "user %q not found", name).WithField("users").WithHint("list the users with `runink user list`"))
		}
	}
	others, err := Reservations(tx, now)
	for _, o := range others {
		shared := slices.IndexFunc(o.Nodes, func(name string) bool { return reservedNodes[name] })
		if o.Name != r.Name && !o.Maintenance && !r.Maintenance && o.Start < r.End && r.Start < o.End && shared >= 0 {
			return errs.E(errs.Conflict, op, "reservation %s already includes node %s at that time", o.Name, o.Nodes[shared]).WithField("nodes").
				WithHint("list the reservations with `runink reservation list`")
		}
	}
	return cmp.Or(err, requireHerds(tx, op, r.Herds), reservations.Put(tx, r.Name, r))
}

// checkQOSUnused returns an error if an account still references the QOS.
func checkQOSUnused(tx *barn.Tx, name string) error {
	all, err := accounts.List(tx, "")
	if i := slices.IndexFunc(all, func(a *v1.JobAccount) bool { return slices.Contains(a.Qos, name) }); i >= 0 {
		command := "put " + all[i].Name // Replicas of release 0.4 store this text.
		if tx.Has(feature.SlurmSites) {
			command = "set " + all[i].Name + " --qos"
		}
		return errs.E(errs.Conflict, "delete qos", "account %s still uses QOS %s", all[i].Name, name).WithHint("remove the QOS from the account with `runink job-account %s`", command)
	}
	return err
}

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
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// The tables with the rules of the queue.
const (
	accounts     service.Table[*v1.JobAccount]      = Prefix + "account/"
	qualities    service.Table[*v1.QOS]             = Prefix + "qos/"
	licences     service.Table[*v1.Licence]         = Prefix + "licence/"
	reservations service.Table[*v1.Reservation]     = Prefix + "reservation/"
	weights      service.Table[*v1.PriorityWeights] = Prefix + "priority" // one value
)

// DefaultWeights returns the weights of a new cluster. The periods are Slurm's. Slurm's weights default to 0, which would leave
// shares and priorities without an effect until an operator finds the weights. Age weighs as much as fair share, so
// that a wide job of a heavy user comes first after a week.
func DefaultWeights() *v1.PriorityWeights {
	const week = 7 * 24 * 60 * 60
	return &v1.PriorityWeights{Age: 10000, FairShare: 10000, Partition: 1000, Qos: 10000, MaxAgeSeconds: week, HalfLifeSeconds: week}
}

// Weights returns the weights of priorities.
func Weights(r service.Reader) (*v1.PriorityWeights, error) {
	w, _, err := weights.Get(r, "")
	return cmp.Or(w, DefaultWeights()), err
}

// HalfLife returns the seconds in which past use halves.
func HalfLife(r service.Reader) (int64, error) {
	w, err := Weights(r)
	return w.HalfLifeSeconds, err
}

// ForScheduler converts weights.
func ForScheduler(w *v1.PriorityWeights) scheduler.Weights {
	return scheduler.Weights{
		Age: int64(w.Age), FairShare: int64(w.FairShare), Size: int64(w.Size), Partition: int64(w.Partition), QOS: int64(w.Qos), MaxAge: w.MaxAgeSeconds,
	}
}

// Account returns the rules for a herd's jobs, or nil if it has none.
func Account(r service.Reader, herd string) (*v1.JobAccount, error) {
	a, _, err := accounts.Get(r, herd)
	return a, err
}

// QOS returns a QOS, or nil if there is none of that name.
func QOS(r service.Reader, name string) (*v1.QOS, error) {
	q, _, err := qualities.Get(r, name)
	return q, err
}

// QOSOfAccount returns the QOS that a herd's work gets when it names one, or with an empty name the herd's default. It may be
// nil: as in Slurm, "normal" is what every account has if nobody defined it. account is the herd's.
//
// Errors: Denied if the herd may not use it.
func QOSOfAccount(r service.Reader, account *v1.JobAccount, herd, name string) (*v1.QOS, error) {
	allowed := account.GetQos()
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

// QOSOfHerd is QOSOfAccount for a caller that has not read the account.
func QOSOfHerd(r service.Reader, herd, name string) (*v1.QOS, error) {
	account, err := Account(r, herd)
	if err != nil {
		return nil, err
	}
	return QOSOfAccount(r, account, herd, name)
}

// Licences returns all licences by name.
func Licences(r service.Reader) ([]*v1.Licence, error) { return licences.List(r, "") }

// Reservations returns the reservations that have not ended, by name.
func Reservations(r service.Reader, now time.Time) ([]*v1.Reservation, error) {
	all, err := reservations.List(r, "")
	return slices.DeleteFunc(all, func(x *v1.Reservation) bool { return x.End <= now.Unix() }), err
}

// Allowance returns what a herd's jobs may borrow, and the licences of the cluster as resources.
func Allowance(r service.Reader, herd string) (borrow scheduler.Resources, pool scheduler.Named, err error) {
	a, accountErr := Account(r, herd)
	all, err := Licences(r)
	counts := map[string]int64{}
	for _, l := range all {
		counts[scheduler.Licence+l.Name] = l.Count
	}
	return scheduler.ResourcesOf(a.GetBorrow()), scheduler.NamedOf(counts), cmp.Or(accountErr, err)
}

func readRules(r service.Reader, s *v1.Site) error {
	var failed [5]error
	s.Accounts, failed[0] = accounts.List(r, "")
	s.Qos, failed[1] = qualities.List(r, "")
	s.Licences, failed[2] = Licences(r)
	s.Reservations, failed[3] = reservations.List(r, "")
	s.Priority, failed[4] = Weights(r)
	return cmp.Or(failed[:]...)
}

func putRules(tx *barn.Tx, now time.Time, s *v1.Site) (err error) {
	for _, q := range s.Qos {
		tx.Audit(map[string]string{"qos " + q.Name: fmt.Sprint("tier ", q.Class.GetTier())})
		err = cmp.Or(err, notNegative("put qos "+q.Name, q.MaxPerUser, q.MaxTotal), qualities.Put(tx, q.Name, q))
	}
	for _, a := range s.Accounts {
		err = cmp.Or(err, putAccount(tx, a))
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

func notNegative(op string, all ...*v1.Resources) error {
	for _, r := range all {
		for name, amount := range scheduler.ResourcesOf(r).All() {
			if amount < 0 {
				return errs.E(errs.Invalid, op, "the amount of %s is negative", name).WithHint("write 0 or more")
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
			return cmp.Or[error](err, errs.E(errs.NotFound, op, "there is no QOS %q", name).WithField("qos").WithHint("`runink qos put %s` makes it", name))
		}
	}
	return cmp.Or(identity.RequireHerd(tx, op, a.Name), notNegative(op, a.Borrow), accounts.Put(tx, a.Name, a))
}

// putReservation refuses a reservation that shares a node and a time with another, unless one of them is for maintenance.
func putReservation(tx *barn.Tx, now time.Time, r *v1.Reservation) error {
	op := "put reservation " + r.Name
	tx.Audit(map[string]string{"reservation " + r.Name: fmt.Sprintf("%d nodes from %d to %d", len(r.Nodes), r.Start, r.End)})
	switch {
	case r.End <= max(r.Start, now.Unix()):
		return errs.E(errs.Invalid, op, "it ends before it begins, or in the past").WithField("end").WithHint("give a later end")
	case !r.Maintenance && len(r.Users)+len(r.Herds) == 0:
		return errs.E(errs.Invalid, op, "nobody may use it").WithField("users").WithHint("name users or herds, or make it a maintenance window")
	}
	named := map[string]bool{}
	for _, name := range r.Nodes {
		if _, ok, err := identity.ReadNode(tx, name); !ok {
			return cmp.Or[error](err, errs.E(errs.NotFound, op, "there is no node %q", name).WithField("nodes").WithHint("`runink node list` shows them"))
		}
		named[name] = true
	}
	for _, name := range r.Users {
		if _, ok, err := users.Get(tx, name); !ok {
			return cmp.Or[error](err, errs.E(errs.NotFound, op, "there is no user %q", name).WithField("users").WithHint("`runink user list` shows them"))
		}
	}
	others, err := Reservations(tx, now)
	for _, o := range others {
		shared := slices.IndexFunc(o.Nodes, func(name string) bool { return named[name] })
		if o.Name != r.Name && !o.Maintenance && !r.Maintenance && o.Start < r.End && r.Start < o.End && shared >= 0 {
			return errs.E(errs.Conflict, op, "reservation %s has node %s at that time", o.Name, o.Nodes[shared]).WithField("nodes").
				WithHint("`runink reservation list` shows the reservations")
		}
	}
	return cmp.Or(err, requireHerds(tx, op, r.Herds), reservations.Put(tx, r.Name, r))
}

// qosInUse refuses to delete a QOS that an account names.
func qosInUse(tx *barn.Tx, name string) error {
	all, err := accounts.List(tx, "")
	if i := slices.IndexFunc(all, func(a *v1.JobAccount) bool { return slices.Contains(a.Qos, name) }); i >= 0 {
		return errs.E(errs.Conflict, "delete qos", "account %s names %s", all[i].Name, name).WithHint("take it away with `runink job-account put %s`", all[i].Name)
	}
	return err
}

package identity

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// HerdExists reports whether there is such a herd. Command handlers of other packages call it.
func HerdExists(tx *barn.Tx, herd string) bool {
	_, ok, err := ReadHerd(tx, herd)
	return ok && err == nil
}

// Quota returns what the herd's slices may request together.
func (h Herd) Quota() *v1.Resources {
	return &v1.Resources{MilliCpu: h.MilliCPU, Memory: h.Memory, Disk: h.Disk, Named: h.Named}
}

func (o Options) herdPut(tx *barn.Tx, m barn.Meta, p Herd) (Herd, error) {
	const op = "put herd"
	tx.Audit(map[string]string{"herd": p.Name})
	for _, d := range []struct {
		field string
		v     int64
	}{{"quota.milli_cpu", p.MilliCPU}, {"quota.memory", p.Memory}, {"quota.disk", p.Disk}} {
		if d.v < 0 {
			return p, errs.E(errs.Invalid, op, "%d is negative", d.v).WithField(d.field).WithHint("0 means no limit")
		}
	}
	if !HerdExists(tx, p.Name) && tx.StateVersion() >= 3 {
		// An older release has deleted herds without all that they owned.
		n, err := o.herdRuns(tx, p.Name, false)
		if err != nil {
			return p, err
		}
		if n > 0 {
			return p, errs.E(errs.Conflict, op, "a former herd of that name has left %s, which the new one would see", countRuns(n)).WithField("name").
				WithHint("choose another name, or delete them: runink herd delete %s --runs", p.Name)
		}
		if err := o.herdDeleted(tx, m, p.Name); err != nil {
			return p, errs.Wrap(op, err)
		}
	}
	p.Revision = tx.Index()
	return p, put(tx, herdPrefix+p.Name, p)
}

// HerdDelete is the payload of CmdHerdDelete.
type HerdDelete struct {
	Name string `json:"name"`
	Runs bool   `json:"runs,omitempty"` // those that are over go with it, from state version 3 on
}

// herdDelete removes a herd that nothing belongs to any more. Keys that ended are removed
// with it.
func (o Options) herdDelete(tx *barn.Tx, m barn.Meta, p HerdDelete) (struct{}, error) {
	const op = "delete herd"
	tx.Audit(map[string]string{"herd": p.Name})
	runs, err := o.herdRuns(tx, p.Name, false)
	if err != nil {
		return struct{}{}, err
	}
	if _, ok := tx.Get(herdPrefix + p.Name); !ok && runs == 0 {
		return struct{}{}, noHerd(op, p.Name)
	}
	keys, err := Keys(tx)
	if err != nil {
		return struct{}{}, err
	}
	keys = slices.DeleteFunc(keys, func(k Key) bool { return k.Herd != p.Name })
	if err := o.obstacles(tx, m, p, keys, runs); err != nil {
		return struct{}{}, err
	}
	if runs > 0 {
		if _, err := o.herdRuns(tx, p.Name, true); err != nil {
			return struct{}{}, errs.Wrap(op, err)
		}
	}
	if tx.StateVersion() >= 2 { // A replica of the first release would keep what the others delete.
		if err := o.herdDeleted(tx, m, p.Name); err != nil {
			return struct{}{}, errs.Wrap(op, err)
		}
	}
	for _, k := range keys { // last: the record of a refusal keeps what was said in it
		forget(tx, k)
	}
	tx.Delete(herdPrefix + p.Name)
	tx.Delete(egressPrefix + p.Name)
	tx.Delete(maskPrefix + p.Name)
	return struct{}{}, errors.Join(unbind(tx, p.Name), dropOrphanedAccounts(tx))
}

// mostObstacles bounds how many a refusal names.
const mostObstacles = 20

// obstacles refuses to delete a herd that is in use. Before state version 3 it names only the first reason, because the
// refusal is stored, and replicas of an older release store it so.
func (o Options) obstacles(tx *barn.Tx, m barn.Meta, p HerdDelete, keys []Key, runs int) error {
	const op = "delete herd"
	var all, steps []string
	for _, k := range keys {
		if !k.Revoked && m.Time.Before(k.Expires) {
			all, steps = append(all, "API key "+k.ID+" belongs to it"), append(steps, "runink apikey revoke "+k.ID)
		}
	}
	for _, inUse := range o.HerdInUse {
		all = append(all, inUse(tx, p.Name)...)
	}
	if tx.StateVersion() < 3 {
		all = all[:min(len(all), 1)]
	}
	hint := append(steps, "remove it first")[0]
	if len(all) > 1 {
		hint = "remove them first"
	}
	if len(all) > mostObstacles {
		all = append(all[:mostObstacles], fmt.Sprintf("%d more", len(all)-mostObstacles))
	}
	if runs > 0 && !p.Runs {
		if all = append(all, "it has "+countRuns(runs)); len(all) == 1 {
			hint = "--runs deletes them with their outputs"
		} else {
			hint += "; --runs deletes the runs that are over, with their outputs"
		}
	}
	if len(all) == 0 {
		return nil
	}
	return errs.E(errs.Conflict, op, "%s", strings.Join(all, "; ")).WithField("name").WithHint("%s", hint)
}

func countRuns(n int) string {
	if n == 1 {
		return "1 run"
	}
	return fmt.Sprintf("%d runs", n)
}

func (o Options) herdRuns(tx *barn.Tx, herd string, remove bool) (int, error) {
	if o.HerdRuns == nil || tx.StateVersion() < 3 {
		return 0, nil
	}
	return o.HerdRuns(tx, herd, remove)
}

func (o Options) herdDeleted(tx *barn.Tx, m barn.Meta, herd string) error {
	for _, deleted := range o.HerdDeleted {
		if err := deleted(tx, m, herd); err != nil {
			return err
		}
	}
	return nil
}

// HerdMade is the log index at which the herd of a name was made. What happened before belongs to a former herd.
func HerdMade(r Reader, name string) uint64 {
	v, _ := r.Get(herdPrefix + name)
	return v.Created
}

// RequireHerd returns an error of kind NotFound for the operation op if there is no such herd.
func RequireHerd(r Reader, op, name string) error {
	if _, ok := r.Get(herdPrefix + name); !ok {
		return noHerd(op, name)
	}
	return nil
}

func noHerd(op, name string) error {
	return errs.E(errs.NotFound, op, "there is no herd %q", name).WithField("herd").WithHint("`runink herd list` shows them; `runink herd put %s` makes it", name)
}

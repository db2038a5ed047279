package identity

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/units"
)

// HerdExists reports whether a herd exists. It is for the command handlers of other packages.
func HerdExists(tx *barn.Tx, herd string) bool {
	_, ok, err := ReadHerd(tx, herd)
	return ok && err == nil
}

// Quota returns the total resources that the herd's slices may request.
func (h Herd) Quota() *v1.Resources {
	return &v1.Resources{MilliCpu: h.MilliCPU, Memory: h.Memory, Disk: h.Disk, Named: h.Named}
}

// describeQuota lists the herd's limits for the audit log.
func (h Herd) describeQuota() string {
	var limits []string
	add := func(name string, limit int64, format func(int64) string) {
		if limit > 0 {
			limits = append(limits, name+" "+format(limit))
		}
	}
	add("cpu", h.MilliCPU, units.CPU)
	add("memory", h.Memory, units.Size)
	add("disk", h.Disk, units.Size)
	add("stored", h.StorageQuota, units.Size)
	for name, limit := range mapsx.Sorted(h.Named) {
		limits = append(limits, fmt.Sprint(name, " ", limit))
	}
	return cmp.Or(strings.Join(limits, ", "), "none")
}

func (o Options) herdPut(tx *barn.Tx, m barn.Meta, p Herd) (Herd, error) {
	const op = "put herd"
	tx.Audit(map[string]string{"herd": p.Name, "quota": p.describeQuota()})
	for _, d := range []struct {
		field string
		v     int64
	}{{"quota.milli_cpu", p.MilliCPU}, {"quota.memory", p.Memory}, {"quota.disk", p.Disk}} {
		if d.v < 0 {
			return p, errs.E(errs.Invalid, op, "%d is negative", d.v).WithField(d.field).WithHint("use 0 for no limit")
		}
	}
	if !HerdExists(tx, p.Name) && tx.Has(feature.HerdPurge) {
		// An older release may have deleted a herd with this name and left some of its data behind.
		n, err := o.herdRuns(tx, p.Name, false)
		if err != nil {
			return p, err
		}
		if n > 0 {
			return p, errs.E(errs.Conflict, op, "a deleted herd with this name left %s behind, which the new herd would be able to see", countRuns(n)).WithField("name").
				WithHint("choose another name, or delete the runs: runink herd delete %s --runs", p.Name)
		}
		if err := o.herdDeleted(tx, m, p.Name); err != nil {
			return p, errs.Wrap(op, err)
		}
	}
	p.Revision = tx.Index()
	return p, barn.Put(tx, herdPrefix+p.Name, p)
}

// HerdDelete is the payload of CmdHerdDelete.
type HerdDelete struct {
	Name string `json:"name"`
	Runs bool   `json:"runs,omitempty"` // also delete the herd's finished runs; from state version 3 on
}

// herdDelete removes a herd that is no longer in use, together with its expired and revoked API keys.
func (o Options) herdDelete(tx *barn.Tx, m barn.Meta, p HerdDelete) (struct{}, error) {
	const op = "delete herd"
	tx.Audit(map[string]string{"herd": p.Name})
	runs, err := o.herdRuns(tx, p.Name, false)
	if err != nil {
		return struct{}{}, err
	}
	if _, ok := tx.Get(herdPrefix + p.Name); !ok && runs == 0 {
		return struct{}{}, herdNotFound(op, p.Name)
	}
	keys, err := Keys(tx)
	if err != nil {
		return struct{}{}, err
	}
	keys = slices.DeleteFunc(keys, func(k Key) bool { return k.Herd != p.Name })
	if err := o.checkHerdUnused(tx, m, p, keys, runs); err != nil {
		return struct{}{}, err
	}
	if runs > 0 {
		if _, err := o.herdRuns(tx, p.Name, true); err != nil {
			return struct{}{}, errs.Wrap(op, err)
		}
	}
	if tx.Has(feature.HerdDataDeleted) { // Replicas of release 0.1 would not delete this data, and would diverge.
		if err := o.herdDeleted(tx, m, p.Name); err != nil {
			return struct{}{}, errs.Wrap(op, err)
		}
	}
	for _, k := range keys { // Delete the keys last. deleteKey adds audit details, which would be recorded even if a later step rejected the command.
		deleteKey(tx, k)
	}
	tx.Delete(herdPrefix + p.Name)
	tx.Delete(egressPrefix + p.Name)
	tx.Delete(maskPrefix + p.Name)
	return struct{}{}, errors.Join(unbindHerd(tx, p.Name), dropOrphanedAccounts(tx))
}

// maxListedReasons limits the number of reasons that checkHerdUnused lists in its error.
const maxListedReasons = 20

// checkHerdUnused returns an error if the herd is still in use. Before state version 3, the error gives only the
// first reason, as older releases do. Every replica stores the error, so all replicas must produce the same text.
func (o Options) checkHerdUnused(tx *barn.Tx, m barn.Meta, p HerdDelete, keys []Key, runs int) error {
	const op = "delete herd"
	var reasons, hints []string
	for _, k := range keys {
		if !k.Revoked && m.Time.Before(k.Expires) {
			reasons, hints = append(reasons, "API key "+k.ID+" belongs to it"), append(hints, "runink apikey revoke "+k.ID)
		}
	}
	for _, inUse := range o.HerdInUse {
		reasons = append(reasons, inUse(tx, p.Name)...)
	}
	if !tx.Has(feature.HerdPurge) {
		reasons = reasons[:min(len(reasons), 1)]
	}
	hint := append(hints, "remove it first")[0]
	if len(reasons) > 1 {
		hint = "remove them first"
	}
	if len(reasons) > maxListedReasons {
		reasons = append(reasons[:maxListedReasons], fmt.Sprintf("%d more", len(reasons)-maxListedReasons))
	}
	if runs > 0 && !p.Runs {
		reasons = append(reasons, "it has "+countRuns(runs))
		if len(reasons) == 1 {
			hint = "--runs deletes them with their outputs"
		} else {
			hint += "; --runs deletes the runs that are over, with their outputs"
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return errs.E(errs.Conflict, op, "%s", strings.Join(reasons, "; ")).WithField("name").WithHint("%s", hint)
}

func countRuns(n int) string {
	if n == 1 {
		return "1 run"
	}
	return fmt.Sprintf("%d runs", n)
}

func (o Options) herdRuns(tx *barn.Tx, herd string, remove bool) (int, error) {
	if o.HerdRuns == nil || !tx.Has(feature.HerdPurge) {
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

// HerdCreatedIndex returns the log index at which a herd was created. Any earlier log entry with the herd's name
// refers to a previous, deleted herd.
func HerdCreatedIndex(r barn.Reader, name string) uint64 {
	v, _ := r.Get(herdPrefix + name)
	return v.Created
}

// RequireHerd returns a NotFound error for the operation op if the herd does not exist.
func RequireHerd(r barn.Reader, op, name string) error {
	if _, ok := r.Get(herdPrefix + name); !ok {
		return herdNotFound(op, name)
	}
	return nil
}

func herdNotFound(op, name string) error {
	return errs.E(errs.NotFound, op, "herd %q not found", name).WithField("herd").WithHint("list the herds with `runink herd list`, or create this one with `runink herd put %s`", name)
}

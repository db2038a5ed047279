package site

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/slurm/job"
)

const (
	cmdPut    = "site.put"
	cmdDelete = "site.delete"
)

func register(reg *barn.Registry) {
	reg.Handle(cmdPut, 1, barn.JSONHandler(put))
	reg.Handle(cmdDelete, 1, barn.JSONHandler(remove))
	reg.Handle(CmdEnrol, 1, barn.JSONHandler(enrol))
	reg.Handle(cmdImportUsage, 1, barn.JSONHandler(importUsage))
}

func put(tx *barn.Tx, meta barn.Meta, s *v1.Site) (any, error) {
	for _, u := range s.Users {
		if err := putUser(tx, u); err != nil {
			return nil, err
		}
	}
	for _, g := range s.Groups {
		if err := groups.Put(tx, uidKey(g.Gid), g); err != nil {
			return nil, err
		}
	}
	for _, m := range s.Mounts {
		if err := putMount(tx, m); err != nil {
			return nil, err
		}
	}
	for _, p := range s.Partitions {
		if err := putPartition(tx, p); err != nil {
			return nil, err
		}
	}
	return nil, cmp.Or(putRules(tx, meta.Time, s), auditSettings(tx, s), checkQOSReferences(tx, s), checkAccountNames(tx, s.Accounts), putBudgets(tx, meta.Time, s.Budgets), putSlurmSettings(tx, s.Slurm))
}

// auditSettings adds all settings of the QOS and partitions to the audit record. Before state version 5, replicas
// record only a summary.
func auditSettings(tx *barn.Tx, s *v1.Site) error {
	if !tx.Has(feature.SlurmSites) {
		return nil
	}
	records := map[string]any{}
	for _, q := range s.Qos {
		records["qos "+q.Name] = q
	}
	for _, p := range s.Partitions {
		records["partition "+p.Name] = p
	}
	for name, record := range records {
		settings, err := json.Marshal(record)
		if err != nil {
			return err
		}
		tx.Audit(map[string]string{name: string(settings)})
	}
	return nil
}

func requireHerds(tx *barn.Tx, op string, herds []string) error {
	for _, herd := range herds {
		if err := identity.RequireHerd(tx, op, herd); err != nil {
			return err
		}
	}
	return nil
}

func putUser(tx *barn.Tx, u *v1.User) error {
	op := "put user " + u.Name
	tx.Audit(map[string]string{"user " + u.Name: fmt.Sprintf("uid %d, gid %d, groups %v, logins %v, herds %v", u.Uid, u.Gid, u.Groups, u.Logins, u.Herds)})
	if err := requireHerds(tx, op, u.Herds); err != nil {
		return err
	}
	if err := cmp.Or(checkLogins(tx, u), completeUserAccess(tx, u), completeDirectory(tx, u)); err != nil {
		return err
	}
	if err := releaseUID(tx, u.Name); err != nil {
		return err
	}
	if currentOwner, taken, err := uids.Get(tx, uidKey(u.Uid)); err != nil {
		return err
	} else if taken {
		return errs.E(errs.Exists, op, "user %s already has uid %d", currentOwner, u.Uid).WithField("uid").WithHint("list the users with `runink user list`")
	}
	if err := uids.Put(tx, uidKey(u.Uid), u.Name); err != nil {
		return err
	}
	return users.Put(tx, u.Name, u)
}

func releaseUID(tx *barn.Tx, name string) error {
	old, ok, err := users.Get(tx, name)
	if ok {
		uids.Delete(tx, uidKey(old.GetUid()))
	}
	return err
}

func putMount(tx *barn.Tx, m *v1.Mount) error {
	op := "put mount " + m.Name
	tx.Audit(map[string]string{"mount " + m.Name: fmt.Sprintf("%s, NFS %q %q, read-only %t, herds %v", m.Path, m.Nfs, m.NfsOptions, m.ReadOnly, m.Herds)})
	if m.Type != "" {
		tx.Audit(map[string]string{"file system of " + m.Name: fmt.Sprintf("%s %q %q", m.Type, m.Source, m.Options)})
	}
	m.Path = path.Clean(m.Path)
	if strings.HasPrefix(m.Path+"/", "/var/run/") {
		m.Path = strings.TrimPrefix(m.Path, "/var")
	}
	top, _, _ := strings.Cut(strings.TrimPrefix(m.Path, "/"), "/")
	switch {
	case !path.IsAbs(m.Path) || strings.ContainsRune(m.Path, 0):
		return errs.E(errs.Invalid, op, "%q is not an absolute path", m.Path).WithField("path").WithHint("specify a directory on the hosts, such as /home")
	case top == "dev" || top == "run":
		return errs.E(errs.Invalid, op, "each job has its own /%s", top).WithField("path").WithHint("list devices and sockets in the partition's host profile, with --devices and --sockets")
	case m.Path == "/tmp" || slices.Contains([]string{"", "bundle", "proc", "sys"}, top):
		return errs.E(errs.Invalid, op, "each job has its own /%s", top).WithField("path").WithHint("specify a directory with user data or software, such as /home")
	case m.Nfs != "" && !regexp.MustCompile(`^(\[[0-9a-fA-F:.]+\]|\w[\w.-]*):/[^\x00]*$`).MatchString(m.Nfs):
		return errs.E(errs.Invalid, op, "%q is not HOST:/PATH", m.Nfs).WithField("nfs").WithHint("specify an NFS export, such as filer:/home or [fd00::1]:/home")
	case m.NfsOptions != "" && (m.Nfs == "" || !regexp.MustCompile(`^[\w.:=,-]+$`).MatchString(m.NfsOptions)):
		return errs.E(errs.Invalid, op, "invalid NFS mount options %q", m.NfsOptions).WithField("nfs_options").
			WithHint("use them together with --nfs, in the form port=2050,nconnect=4")
	case m.Type+m.Source+m.Options != "" && (m.Type == "" || m.Source == "" || m.Nfs != ""):
		return errs.E(errs.Invalid, op, "a file system from an extension needs --type and --source, and no --nfs").WithField("type").
			WithHint("for example, use --type lustre --source 10.0.0.2@tcp:/work; for NFS, use --nfs and --nfs-options")
	}
	if err := requireHerds(tx, op, m.Herds); err != nil {
		return err
	}
	return mounts.Put(tx, m.Name, m)
}

func checkSubnet(p *v1.Partition) error {
	if p.Subnet == "" {
		return nil
	}
	op := "put partition " + p.Name
	if _, err := netip.ParsePrefix(p.Subnet); err != nil {
		return errs.E(errs.Invalid, op, "%q is not a network", p.Subnet).WithField("subnet").WithHint("specify an address and a prefix length, such as 10.20.0.0/16")
	}
	if p.Network != job.NodeNetwork {
		return errs.E(errs.Invalid, op, "--subnet requires --network node").WithField("subnet").WithHint("other jobs communicate through WireGuard, which uses runink.subnet")
	}
	return nil
}

// putPartition stores a partition, and ensures that at most one partition is the default.
func putPartition(tx *barn.Tx, p *v1.Partition) error {
	tx.Audit(map[string]string{"partition " + p.Name: p.Selector})
	if p.Network != "" || p.UserNamespaces || p.Rdma {
		tx.Audit(map[string]string{"not enforced in " + p.Name: fmt.Sprintf("network %q, user namespaces %t, RDMA %t", p.Network, p.UserNamespaces, p.Rdma)})
	}
	if err := cmp.Or(checkSubnet(p), checkHostProfile(tx, p), completeOutagePolicy(tx, p), completePartitionRules(tx, p)); err != nil {
		return err
	}
	if p.MaxTimeSeconds > 0 && p.DefaultTimeSeconds > p.MaxTimeSeconds {
		return errs.E(errs.Invalid, "put partition "+p.Name, "the default time limit exceeds the maximum").WithField("default_time_seconds").WithHint("lower the default time limit")
	}
	if p.System != "" {
		s, err := System(tx, p.System)
		if err != nil {
			return err
		}
		if systemArch := s.Current.GetArch(); systemArch != "" && arch.Named(systemArch) != arch.Named(p.Arch) {
			return errs.E(errs.Invalid, "put partition "+p.Name, "system %s is built for %s", s.Name, systemArch).WithField("arch").WithHint("use --arch %s, or choose another system", systemArch)
		}
	}
	all, err := Partitions(tx)
	if err := cmp.Or(err, requireHerds(tx, "put partition "+p.Name, p.Herds)); err != nil {
		return err
	}
	for _, other := range all {
		if p.IsDefault && other.IsDefault {
			other.IsDefault = false
			if err := partitions.Put(tx, other.Name, other); err != nil {
				return err
			}
		}
	}
	return partitions.Put(tx, p.Name, p)
}

func remove(tx *barn.Tx, _ barn.Meta, req *v1.DeleteFromSiteRequest) (any, error) {
	tx.Audit(map[string]string{req.Kind: req.Name})
	key := Prefix + req.Kind + "/" + req.Name
	if _, ok := tx.Get(key); !ok {
		return nil, errs.E(errs.NotFound, "delete "+req.Kind, "%s %q not found", req.Kind, req.Name).
			WithHint("list them with `runink %s list`", strings.NewReplacer("account", "job-account", "filter", "submit-filter").Replace(req.Kind))
	}
	if req.Kind == "user" {
		if err := releaseUID(tx, req.Name); err != nil {
			return nil, err
		}
	}
	if req.Kind == "qos" {
		if err := cmp.Or(checkQOSUnused(tx, req.Name), checkQOSUnreferenced(tx, req.Name)); err != nil {
			return nil, err
		}
	}
	if req.Kind == "budget" {
		model.Meters.Delete(tx, req.Name)
		if tx.Has(feature.SlurmSites) {
			importedMeters.Delete(tx, req.Name)
		}
	}
	tx.Delete(key)
	return nil, nil
}

func herdInUse(tx *barn.Tx, herd string) (reasons []string) {
	s, err := Read(tx)
	if err != nil {
		return []string{err.Error()}
	}
	for _, u := range s.Users {
		if slices.Contains(u.Herds, herd) {
			reasons = append(reasons, "user "+u.Name+" belongs to it")
		}
	}
	for _, m := range s.Mounts {
		if slices.Contains(m.Herds, herd) {
			reasons = append(reasons, "mount "+m.Name+" is configured for it")
		}
	}
	if slices.ContainsFunc(s.Accounts, func(a *v1.JobAccount) bool { return a.Name == herd }) {
		reasons = append(reasons, "account "+herd+" has rules for its jobs")
	}
	for name := range barn.Names(tx, string(budgets)) {
		if owner, _, _ := job.BudgetScope(name); owner == herd {
			reasons = append(reasons, "budget "+name+" applies to it")
		}
	}
	return reasons
}

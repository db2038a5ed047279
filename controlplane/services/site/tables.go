package site

import (
	"cmp"
	"errors"
	"slices"
	"strconv"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Prefix is the key prefix of the site configuration.
const Prefix = "/site/"

// The tables of the site configuration. The last element of each key prefix is the kind by which
// DeleteFromSiteRequest refers to the table. The exception is uids, which is an index from uid to user name.
const (
	users      barn.Table[*v1.User]      = Prefix + "user/"
	uids       barn.Table[string]        = Prefix + "uid/"
	groups     barn.Table[*v1.Group]     = Prefix + "group/" // keyed by gid
	mounts     barn.Table[*v1.Mount]     = Prefix + "mount/"
	partitions barn.Table[*v1.Partition] = Prefix + "partition/"
)

func uidKey(uid uint32) string { return strconv.FormatUint(uint64(uid), 10) }

// ErrNotAUser is the cause of the error for a uid that is not registered.
var ErrNotAUser = errors.New("not a user of this cluster")

// User returns the user with the given uid.
//
// Errors: Denied if there is no such user.
func User(r barn.Reader, uid uint32) (*v1.User, error) {
	name, ok, err := uids.Get(r, uidKey(uid))
	switch {
	case err != nil:
		return nil, err
	case uid == 0:
		return nil, errs.E(errs.Denied, "", "root cannot run jobs").WithHint("run the command as an ordinary user; root may only view and modify jobs, from a submit host")
	case !ok:
		return nil, errs.E(errs.Denied, "", "uid %d is %w", uid, ErrNotAUser).WithHint("ask an operator to add the user with `runink user put`")
	}
	u, _, err := users.Get(r, name)
	return u, err
}

// GroupsOf returns a user's groups. Groups without a registered name are omitted.
func GroupsOf(r barn.Reader, u *v1.User) (all []*v1.Group, err error) {
	for _, gid := range append([]uint32{u.Gid}, u.Groups...) {
		g, ok, err := groups.Get(r, uidKey(gid))
		if err != nil {
			return nil, err
		} else if ok {
			all = append(all, g)
		}
	}
	return all, nil
}

// Mounts returns the directories that are mounted into a herd's jobs. A parent directory comes before its
// subdirectories.
func Mounts(r barn.Reader, herd string) ([]*v1.Mount, error) {
	all, err := mounts.List(r, "")
	slices.SortFunc(all, func(a, b *v1.Mount) int { return cmp.Compare(a.Path, b.Path) })
	return slices.DeleteFunc(all, func(m *v1.Mount) bool { return len(m.Herds) > 0 && !slices.Contains(m.Herds, herd) }), err
}

// Partitions returns all partitions, sorted by name.
func Partitions(r barn.Reader) ([]*v1.Partition, error) { return partitions.List(r, "") }

// Read returns the site configuration, except for Budgets and Filters.
func Read(r barn.Reader) (*v1.Site, error) {
	u, userErr := users.List(r, "")
	m, mountErr := mounts.List(r, "")
	p, partitionErr := Partitions(r)
	g, groupErr := groups.List(r, "")
	slices.SortFunc(g, func(a, b *v1.Group) int { return cmp.Compare(a.Gid, b.Gid) })
	slurm, slurmErr := SlurmSettings(r)
	s := &v1.Site{Users: u, Groups: g, Mounts: m, Partitions: p, Slurm: slurm}
	return s, cmp.Or(userErr, groupErr, mountErr, partitionErr, slurmErr, readRules(r, s))
}

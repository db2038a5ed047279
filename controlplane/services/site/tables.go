package site

import (
	"cmp"
	"slices"
	"strconv"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// Prefix begins the keys of all records.
const Prefix = "/site/"

// The tables. Each is named after the kind in DeleteFromSiteRequest; uids leads from a uid to the user's name.
const (
	users      service.Table[*v1.User]      = Prefix + "user/"
	uids       service.Table[string]        = Prefix + "uid/"
	groups     service.Table[*v1.Group]     = Prefix + "group/" // by gid
	mounts     service.Table[*v1.Mount]     = Prefix + "mount/"
	partitions service.Table[*v1.Partition] = Prefix + "partition/"
)

func uidKey(uid uint32) string { return strconv.FormatUint(uint64(uid), 10) }

// User returns the user who has a uid.
//
// Errors: Denied if there is none.
func User(r service.Reader, uid uint32) (*v1.User, error) {
	name, ok, err := uids.Get(r, uidKey(uid))
	switch {
	case err != nil:
		return nil, err
	case uid == 0:
		return nil, errs.E(errs.Denied, "", "root cannot use jobs").WithHint("run the command as an ordinary user; root may only look at jobs and change them, on a submit host")
	case !ok:
		return nil, errs.E(errs.Denied, "", "uid %d is not a user of this cluster", uid).WithHint("an operator adds it with `runink user put`")
	}
	u, _, err := users.Get(r, name)
	return u, err
}

// GroupsOf returns the groups of a user that have a recorded name.
func GroupsOf(r service.Reader, u *v1.User) (all []*v1.Group, err error) {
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

// Mounts returns the folders that the jobs of a herd see. A folder comes before the folders inside it.
func Mounts(r service.Reader, herd string) ([]*v1.Mount, error) {
	all, err := mounts.List(r, "")
	slices.SortFunc(all, func(a, b *v1.Mount) int { return cmp.Compare(a.Path, b.Path) })
	return slices.DeleteFunc(all, func(m *v1.Mount) bool { return len(m.Herds) > 0 && !slices.Contains(m.Herds, herd) }), err
}

// Partitions returns all partitions by name.
func Partitions(r service.Reader) ([]*v1.Partition, error) { return partitions.List(r, "") }

// Read returns all records.
func Read(r service.Reader) (*v1.Site, error) {
	u, userErr := users.List(r, "")
	m, mountErr := mounts.List(r, "")
	p, partitionErr := Partitions(r)
	g, groupErr := groups.List(r, "")
	slices.SortFunc(g, func(a, b *v1.Group) int { return cmp.Compare(a.Gid, b.Gid) })
	s := &v1.Site{Users: u, Groups: g, Mounts: m, Partitions: p}
	return s, cmp.Or(userErr, groupErr, mountErr, partitionErr, readRules(r, s))
}

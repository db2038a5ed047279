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
		return nil, errs.E(errs.Denied, "", "root cannot use jobs").WithHint("run the command as an ordinary user")
	case !ok:
		return nil, errs.E(errs.Denied, "", "uid %d is not a user of this cluster", uid).WithHint("an operator adds it with `runink user put`")
	}
	u, _, err := users.Get(r, name)
	return u, err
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
	s := &v1.Site{Users: u, Mounts: m, Partitions: p}
	return s, cmp.Or(userErr, mountErr, partitionErr, readRules(r, s))
}

package site

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
)

// CmdEnrol applies a v1.EnrolRequest.
const CmdEnrol = "site.enrol"

// AllUsers, in AccountNames.groups, admits every regular user of a submit host.
const AllUsers = "*"

// Enrolment is what a submit host's report about a user changes.
//
// It never removes a user or a herd, because a name service that has lost its directory may omit groups without an
// error. A herd whose groups the user lacks only lapses until the next report, and the user's jobs in it stay.
type Enrolment struct {
	User   *v1.User    // nil if the record stays as it is
	Groups []*v1.Group // those to register
	// Withheld holds the system groups that the user does not get. Root on a submit host could otherwise gain groups
	// such as disk on all nodes. An operator allows a system group by registering its name, or by giving it to the user.
	Withheld []uint32
}

// PlanEnrolment returns the changes for a report. A user whom an operator has registered by hand never changes.
//
// Errors: Denied, Exists.
func PlanEnrolment(r barn.Reader, req *v1.EnrolRequest) (e Enrolment, err error) {
	name, isRegistered, err := uids.Get(r, uidKey(req.Uid))
	if err != nil || !job.IsRegularID(req.Uid) {
		return e, err
	}
	old, nameIsTaken, err := users.Get(r, cmp.Or(name, req.Name))
	if err != nil || isRegistered && old.Directory == nil {
		return e, err
	}
	herds, err := herdsOfGroups(r, req.Groups)
	if err != nil || !isRegistered && len(herds) == 0 {
		return e, err
	}
	if nameIsTaken && (old.Name != req.Name || old.Uid != req.Uid) {
		return e, errs.E(errs.Exists, "", "this host has user %s with uid %d, but the cluster has user %s with uid %d", req.Name, req.Uid, old.Name, old.Uid).
			WithHint("ask an operator to correct the user with `runink user put`")
	}
	u := proto.CloneOf(cmp.Or(old, &v1.User{Name: req.Name, Uid: req.Uid, Shares: 1, Directory: &v1.UserDirectory{}}))
	u.Home = req.Home
	followGroups(u, herds)
	if err := e.setGroups(r, u, req); err != nil {
		return e, err
	}
	if !proto.Equal(u, old) {
		e.User = u
	}
	e.Groups, err = newGroups(r, req.Groups)
	return e, err
}

// NeedsEnrolment reports whether a report about a user could change anything.
func NeedsEnrolment(r barn.Reader, uid uint32) (bool, error) {
	name, isRegistered, err := uids.Get(r, uidKey(uid))
	if err != nil {
		return false, err
	}
	if isRegistered {
		u, _, err := users.Get(r, name)
		return u.GetDirectory() != nil, err
	}
	all, err := accountsWithNames(r)
	return slices.ContainsFunc(all, func(a *v1.JobAccount) bool { return len(a.Names.Groups) > 0 }), err
}

// completeDirectory fills in the directory of a user if the request omits it and the user has herds through groups.
// A client that does not know the directory would otherwise make those herds permanent, even the lapsed ones.
func completeDirectory(r barn.Reader, u *v1.User) error {
	old, _, err := users.Get(r, u.Name)
	if err != nil {
		return err
	}
	if u.Directory == nil && len(old.GetDirectory().GetHerds()) > 0 {
		u.Directory = proto.CloneOf(old.Directory)
	}
	if d := u.Directory; d != nil {
		isFormer := func(herd string) bool { return !slices.Contains(u.Herds, herd) }
		d.Herds, d.Lapsed = slices.DeleteFunc(d.Herds, isFormer), slices.DeleteFunc(d.Lapsed, isFormer)
	}
	return nil
}

// herdsOfGroups returns the herds that admit one of the groups, in the order of the groups.
func herdsOfGroups(r barn.Reader, member []*v1.Group) (herds []string, err error) {
	all, err := accountsWithNames(r)
	for _, g := range append(slices.Clip(member), &v1.Group{Name: AllUsers}) {
		for _, a := range all {
			if slices.Contains(a.Names.Groups, g.Name) && !slices.Contains(herds, a.Name) {
				herds = append(herds, a.Name)
			}
		}
	}
	return herds, err
}

// followGroups adds the herds that admit the user's groups, and marks those that no longer do.
func followGroups(u *v1.User, admitting []string) {
	d := u.Directory
	for _, herd := range admitting {
		if !slices.Contains(u.Herds, herd) {
			u.Herds, d.Herds = append(u.Herds, herd), append(d.Herds, herd)
		}
	}
	d.Herds = slices.DeleteFunc(d.Herds, func(herd string) bool { return !slices.Contains(u.Herds, herd) })
	d.Lapsed = slicesx.Without(d.Herds, func(herd string) bool { return slices.Contains(admitting, herd) })
}

func (e *Enrolment) setGroups(r barn.Reader, u *v1.User, req *v1.EnrolRequest) error {
	granted := slices.Clone(u.Groups)
	if u.Gid != 0 { // A new user has no primary group yet.
		granted = append(granted, u.Gid)
	}
	mayHave := func(gid uint32) bool {
		_, isRegistered := r.Get(string(groups) + uidKey(gid))
		return isRegistered || slices.Contains(granted, gid) || gid == job.UsersGID || job.IsRegularID(gid)
	}
	if !mayHave(req.Gid) {
		return errs.E(errs.Denied, "", "the primary group of user %s is the system group %d", req.Name, req.Gid).WithHint("ask an operator to set the group with `runink user put` or `runink user set`")
	}
	u.Gid, u.Groups = req.Gid, nil
	for _, gid := range slicesx.Distinct(req.Gids) {
		if !mayHave(gid) {
			e.Withheld = append(e.Withheld, gid)
		} else if gid != u.Gid {
			u.Groups = append(u.Groups, gid)
		}
	}
	return nil
}

// newGroups returns the reported groups whose gids and names are both unregistered. Partitions admit groups by name, so
// a report must neither rename a group nor give its name to another gid.
func newGroups(r barn.Reader, reported []*v1.Group) (added []*v1.Group, err error) {
	unregistered := slicesx.Without(reported, func(g *v1.Group) bool {
		_, isRegistered := r.Get(string(groups) + uidKey(g.Gid))
		return isRegistered || !job.IsRegularID(g.Gid) && g.Gid != job.UsersGID
	})
	if len(unregistered) == 0 {
		return nil, nil
	}
	registered, err := groups.List(r, "")
	if err != nil {
		return nil, err
	}
	hasName, hasGID := map[string]bool{}, map[uint32]bool{}
	for _, g := range registered {
		hasName[g.Name] = true
	}
	for _, g := range unregistered {
		if !hasName[g.Name] && !hasGID[g.Gid] {
			added = append(added, g)
			hasName[g.Name], hasGID[g.Gid] = true, true
		}
	}
	return added, nil
}

func enrol(tx *barn.Tx, meta barn.Meta, req *v1.EnrolRequest) (any, error) {
	e, err := PlanEnrolment(tx, req)
	if err != nil {
		return nil, err
	}
	changes := &v1.Site{Groups: e.Groups}
	if e.User != nil {
		changes.Users = []*v1.User{e.User}
	}
	return put(tx, meta, changes)
}

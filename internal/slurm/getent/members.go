package getent

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
)

// Sync describes which Unix groups decide the members of which herds.
type Sync struct {
	Groups []string
	Herd   string // for the members of all groups; if it is empty, see herdOfGroup
	// TrustAbsence removes users even if the directory may be unavailable.
	TrustAbsence bool
	// Check returns an error if the cluster cannot store a user. One such member must not block all others.
	Check func(*v1.User) error
}

// Changes is the result of a Sync.
type Changes struct {
	Members int
	Put     *v1.Site // users and groups
	Deleted []string
	// Unconfirmed holds the users who seem to have left a group. They stay, because the directory may be unavailable.
	Unconfirmed []string
	// Withheld holds the groups that jobs do not get, although some members have them.
	Withheld []string
	// Problems describes the members whom the cluster cannot store as the name service has them.
	Problems []string
}

// syncGroup is one of Sync.Groups.
type syncGroup struct {
	entry
	herd   string
	cached bool // it comes from SSSD
}

// Plan compares the name service with the cluster's recorded users and groups. It asks about each recorded user, so it
// finds members whom neither the group nor the list of all users shows.
//
// Errors: NotFound for an unknown group. While the directory service is unavailable, its groups may also appear to be
// unknown.
func (s Sync) Plan(ctx context.Context, recorded *v1.Site) (*Changes, error) {
	groups, err := s.lookUpGroups(ctx, recorded)
	if err != nil {
		return nil, err
	}
	names, err := candidates(ctx, groups, recorded.Users)
	if err != nil {
		return nil, err
	}
	found, err := Users(ctx, names)
	if err != nil {
		return nil, err
	}
	// SSSD notices that it is offline only after a lookup, so this check comes last.
	p := planner{Sync: s, groups: groups, found: map[string]*v1.User{}, owners: map[uint32]string{}, Put: &v1.Site{}}
	p.TrustAbsence = s.TrustAbsence || sssdIsOnline(ctx)
	p.addFound(found, recorded.Users)
	if err := p.planGroups(ctx, recorded); err != nil {
		return nil, err
	}
	for _, old := range recorded.Users {
		p.planUser(old)
		delete(p.found, old.Name)
	}
	for name, found := range mapsx.Sorted(p.found) {
		if len(found.Herds) > 0 {
			p.planUser(&v1.User{Name: name, Shares: 1})
		}
	}
	return &p.Changes, nil
}

func (s Sync) lookUpGroups(ctx context.Context, recorded *v1.Site) (groups []syncGroup, err error) {
	for _, name := range s.Groups {
		entries, err := lookUp(ctx, "group", name)
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 {
			return nil, errs.E(errs.NotFound, op, "group %q not found", name).WithHint("check that `getent group %s` prints the group", name)
		}
		fromSSSD, err := run(ctx, "--service=sss", "--", "group", name)
		if err != nil {
			return nil, err
		}
		groups = append(groups, syncGroup{entries[0], cmp.Or(s.Herd, herdOfGroup(name, entries[0], recorded.Accounts)), len(fromSSSD) > 0})
	}
	return groups, nil
}

// herdOfGroup returns the herd that admits a group, or else the herd of the same name.
func herdOfGroup(name string, group entry, accounts []*v1.JobAccount) string {
	for _, a := range accounts {
		if slices.Contains(a.Names.GetGroups(), name) || slices.Contains(a.Names.GetGroups(), group.name()) {
			return a.Name
		}
	}
	return job.HerdOf(name)
}

// candidates returns the names of all users who may be members.
func candidates(ctx context.Context, groups []syncGroup, recorded []*v1.User) (names []string, err error) {
	listed, err := run(ctx, "passwd")
	for _, e := range parseEntries(listed) {
		if slices.ContainsFunc(groups, func(g syncGroup) bool { return g.id() == e.primaryGID() }) {
			names = append(names, e.name())
		}
	}
	for _, g := range groups {
		names = append(names, g.members()...)
	}
	for _, u := range recorded {
		names = append(names, u.Name)
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

func herdsOf(u *v1.User, groups []syncGroup) (herds []string) {
	for _, g := range groups {
		isMember := u.Gid == g.id() || slices.Contains(u.Groups, g.id()) || slices.Contains(g.members(), u.Name)
		if isMember && !slices.Contains(herds, g.herd) {
			herds = append(herds, g.herd)
		}
	}
	return herds
}

type planner struct {
	Sync
	Changes
	groups []syncGroup
	found  map[string]*v1.User // by name; Herds has only the herds of groups
	owners map[uint32]string   // by uid, the users that exist after the changes so far
}

// addFound keeps the users who may run jobs. A recorded user keeps the recorded spelling of the name.
func (p *planner) addFound(byName map[string]*v1.User, recorded []*v1.User) {
	names := map[*v1.User]string{}
	for _, u := range byName {
		names[u] = u.Name
	}
	for _, old := range recorded {
		p.owners[old.Uid] = old.Name
		if u := byName[old.Name]; u != nil && u.Uid == old.Uid {
			names[u] = old.Name
		}
	}
	for u, name := range names {
		isSystem := !job.IsRegularID(u.Uid) && u.Uid <= math.MaxInt32 // Check reports the larger ones.
		if u.Herds = herdsOf(u, p.groups); !isSystem && u.Gid != 0 {
			p.found[name] = u
		}
	}
}

// planGroups registers the members' groups that are open to jobs. A member keeps another system group only if the
// member's record has it already. It is not registered, because submit hosts could then give it to anybody.
func (p *planner) planGroups(ctx context.Context, recorded *v1.Site) error {
	var members []*v1.User
	for _, u := range mapsx.Sorted(p.found) {
		if len(u.Herds) > 0 {
			members = append(members, u)
		}
	}
	groups, err := GroupsOf(ctx, members...)
	if err != nil {
		return err
	}
	p.Members = len(members)
	names := map[uint32]string{}
	for _, g := range recorded.Groups {
		names[g.Gid] = g.Name
	}
	for _, g := range groups {
		if IsOpenToJobs(g) && names[g.Gid] != g.Name {
			p.Put.Groups = append(p.Put.Groups, g)
		}
	}
	granted := map[string][]uint32{}
	for _, old := range recorded.Users {
		granted[old.Name] = append([]uint32{old.Gid}, old.Groups...)
	}
	for name, u := range p.found {
		if len(u.Herds) > 0 {
			p.Withheld = append(p.Withheld, WithholdSystemGroups(u, groups, granted[name])...)
		}
	}
	slices.Sort(p.Withheld)
	p.Withheld = slices.Compact(p.Withheld)
	return nil
}

func (p *planner) planUser(old *v1.User) {
	u, found := proto.CloneOf(old), p.found[old.Name]
	inDoubt := false
	// Preserve the order, because the first herd is the user's default.
	u.Herds = slices.DeleteFunc(u.Herds, func(herd string) bool {
		isManaged := slices.ContainsFunc(p.groups, func(g syncGroup) bool { return g.herd == herd })
		if !isManaged || slices.Contains(found.GetHerds(), herd) {
			return false
		}
		hasLeft := p.isAbsenceCertain(old, herd)
		inDoubt = inDoubt || !hasLeft
		return hasLeft
	})
	if len(found.GetHerds()) > 0 {
		p.updateMember(u, found)
	}
	if u.Access != nil {
		u.Access.Associations = slices.DeleteFunc(u.Access.Associations, func(a *v1.Association) bool { return !slices.Contains(u.Herds, a.Herd) })
	}
	if inDoubt {
		p.Unconfirmed = append(p.Unconfirmed, u.Name)
	}
	switch {
	case u.Uid == 0: // a new member who cannot be stored
	case len(u.Herds) == 0:
		p.Deleted = append(p.Deleted, u.Name)
		delete(p.owners, u.Uid)
	case !proto.Equal(u, old):
		p.Put.Users = append(p.Put.Users, u)
	}
}

// updateMember adds a member's herds, even if the cluster cannot store the member's other details.
func (p *planner) updateMember(u, found *v1.User) {
	for _, herd := range found.Herds {
		u.Herds = slicesx.AppendNew(u.Herds, herd)
	}
	if u.Directory == nil {
		u.Directory = &v1.UserDirectory{}
	}
	err := p.Check(&v1.User{Name: u.Name, Uid: found.Uid, Gid: found.Gid, Groups: found.Groups, Home: found.Home, Herds: u.Herds})
	if owner := p.owners[found.Uid]; owner != "" && owner != u.Name {
		err = fmt.Errorf("user %s already has uid %d", owner, found.Uid)
	}
	switch {
	case err == nil:
		delete(p.owners, u.Uid)
		u.Uid, u.Gid, u.Groups, u.Home = found.Uid, found.Gid, found.Groups, found.Home
		p.owners[u.Uid] = u.Name
	case u.Uid == 0:
		p.Problems = append(p.Problems, fmt.Sprintf("user %q is not added: %v", u.Name, err))
	default:
		p.Problems = append(p.Problems, fmt.Sprintf("user %q keeps the recorded IDs, groups and home directory: %v", u.Name, err))
	}
}

// isAbsenceCertain reports whether a recorded user who does not appear to be in any group of a herd has really left
// them. Without its server, SSSD answers from its cache and reports no error: it may then know a user, but not the
// user's groups. Other sources cannot resolve their users or groups at all.
func (p *planner) isAbsenceCertain(old *v1.User, herd string) bool {
	return p.TrustAbsence || !slices.ContainsFunc(p.groups, func(g syncGroup) bool {
		mayBeMember := old.Gid == g.id() || slices.Contains(g.members(), old.Name)
		return g.herd == herd && (g.cached || p.found[old.Name] == nil && mayBeMember)
	})
}

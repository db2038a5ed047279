package slurmconf

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/getent"
	"github.com/runink/runink/internal/slurm/job"
)

// userImporter collects the associations of the dump's users.
type userImporter struct {
	*importer
	groups       []*v1.Group // of all users
	byUID        map[uint32]string
	associations map[string][]*v1.Association // by user
	limits       map[string][]entry           // by user, the job limits of each association
	defaults     map[string]string            // the default herd, by user
	sharesOf     map[string]string            // by user
	unplanned    map[string]bool              // the users of the dump who cannot be imported, and keep their records
}

// lookUpUsers asks the name service about the users in the dumps. A user whom the cluster has under the dump's spelling
// keeps that name.
func (im *importer) lookUpUsers() {
	names := map[string]bool{}
	for _, e := range slices.Concat(im.dump, im.usage) {
		if name := e.get("User").value; name != "" {
			names[name] = true
		}
	}
	if len(names) == 0 {
		return
	}
	var err error
	im.users, err = im.names.Users(slices.Sorted(maps.Keys(names)))
	im.fail(err)
	for _, recorded := range im.cluster.Site.GetUsers() {
		if u := im.users[recorded.Name]; u != nil && u.Uid == recorded.Uid {
			u.Name = recorded.Name
		}
	}
}

func (im *importer) hasUsers() bool {
	return slices.ContainsFunc(im.dump, func(e entry) bool { return e[0].is("User") })
}

// importUsers makes each user a member of the accounts under which the dump lists that user.
func (im *importer) importUsers() {
	if !im.hasUsers() {
		return
	}
	x := &userImporter{
		importer: im, byUID: map[uint32]string{}, associations: map[string][]*v1.Association{},
		limits: map[string][]entry{}, defaults: map[string]string{}, sharesOf: map[string]string{}, unplanned: map[string]bool{},
	}
	var gids []string
	for _, u := range im.users {
		for _, gid := range append([]uint32{u.Gid}, u.Groups...) {
			gids = append(gids, strconv.Itoa(int(gid)))
		}
	}
	x.groups = slices.Collect(maps.Values(im.lookUpGroups(gids)))
	for _, u := range im.cluster.Site.GetUsers() {
		x.byUID[u.Uid] = u.Name
	}
	account := rootAccount
	for _, e := range im.dump {
		if e[0].is("Parent") {
			account = strings.ToLower(e[0].value)
		} else if e[0].is("User") {
			x.importAssociation(e, account)
		}
	}
	x.findLeftovers()
	inUse := map[uint32]bool{}
	for _, u := range im.Site.Users {
		u.Herds, u.Access = withFirst(u.Herds, x.defaults[u.Name]), x.accessOf(u)
		im.importJobLimits(u, x.limits[u.Name])
		for _, gid := range append([]uint32{u.Gid}, u.Groups...) {
			inUse[gid] = true
		}
	}
	im.addGroups(slices.DeleteFunc(x.groups, func(g *v1.Group) bool { return !inUse[g.Gid] || !getent.IsOpenToJobs(g) }))
}

// planUser returns the record for the user in s. If the user cannot be imported, it reports the reason and returns nil.
func (x *userImporter) planUser(s setting) *v1.User {
	unix := proto.CloneOf(x.users[s.value])
	switch uidOwner := x.byUID[unix.GetUid()]; {
	case s.value == "root":
		x.reportIrrelevant(s, "root manages the queue, but runs no jobs")
		return nil
	case unix == nil:
		x.reportSkipped(s, "the user is unknown; import on a host where `getent passwd %s` finds the user", s.value)
		return nil
	case unix.Uid == 0 || unix.Gid == 0:
		x.reportSkipped(s, "root and its group cannot run jobs")
		return nil
	case uidOwner != "" && uidOwner != unix.Name:
		x.reportSkipped(s, "user %s already has uid %d", uidOwner, unix.Uid)
		return nil
	}
	if large := getent.WithholdLargeGroups(unix); len(large) > 0 {
		x.reportSkipped(s, "jobs do not get the groups %v, because their gids are too large", large)
	}
	unix.Herds = []string{rootAccount} // Any herd makes the record complete.
	problem := Validate(unix)
	if problem != nil && x.byUID[unix.Uid] == "" {
		x.reportSkipped(s, "the user cannot submit jobs until you add them with `runink user put` and import again: %v", problem)
		return nil
	}
	u := findOrAdd(&x.Site.Users, x.cluster.Site.GetUsers(), &v1.User{Name: unix.Name})
	if problem != nil {
		x.reportSkipped(s, "the user keeps the recorded groups and home directory: %v", problem)
		return u
	}
	// The user's jobs had these groups under Slurm, and older sites have project groups with such IDs.
	if system := getent.WithholdSystemGroups(proto.CloneOf(unix), x.groups, append([]uint32{unix.Gid, u.Gid}, u.Groups...)); len(system) > 0 {
		x.reportImported(s, "jobs get the system groups %s on all nodes; change that with `runink user set %s --groups`", strings.Join(system, ", "), u.Name)
	}
	x.byUID[unix.Uid], u.Uid, u.Gid, u.Groups, u.Home = u.Name, unix.Uid, unix.Gid, unix.Groups, unix.Home
	u.Directory = cmp.Or(u.Directory, &v1.UserDirectory{})
	return u
}

// partitionNamed returns the spelling of a partition's name. Slurm's database has only lower-case names.
func (im *importer) partitionNamed(name string) string {
	var names []string
	for _, e := range im.conf {
		if e[0].is("PartitionName") {
			names = append(names, e[0].value)
		}
	}
	for _, p := range im.cluster.Site.GetPartitions() {
		names = append(names, p.Name)
	}
	at := slices.IndexFunc(names, func(other string) bool { return strings.EqualFold(other, name) })
	if at < 0 || slices.Contains(names, name) {
		return name
	}
	return names[at]
}

func (x *userImporter) importAssociation(e entry, account string) {
	limits := inheritJobLimits(x.jobLimits[account], e)
	if s, ok := blockingLimit(limits); ok {
		x.reportImported(s, "user %s is not added to herd %s", e[0].value, x.herdOf(account))
		return
	}
	u := x.planUser(e[0])
	if u == nil {
		x.unplanned[x.users[e[0].value].GetName()], x.unplanned[e[0].value] = true, true
		return
	}
	if account == rootAccount {
		x.addAccount(setting{e[0].Place, "Account", rootAccount}).Qos = x.requireAll(e[0], x.qosRules[rootAccount])
	}
	herd := x.herdOf(account)
	x.limits[u.Name] = append(x.limits[u.Name], limits)
	u.Herds = slicesx.AppendNew(u.Herds, herd)
	x.reportImported(e[0], "uid %d in herd %s", u.Uid, herd)
	a, rule := &v1.Association{Herd: herd}, x.qosRules[account]
	if name := e.get("Partition").value; name != "" {
		a.Partition = x.partitionNamed(name)
	}
	for _, s := range e[1:] {
		if rule.apply(s) || s.is("Partition") {
			x.reportImported(s, "user %s in herd %s", u.Name, herd)
		} else {
			x.importUserSetting(u, a, s)
		}
	}
	if !slices.Equal(rule.list(), x.qosRules[account].list()) {
		a.Qos = x.requireAll(e[0], rule)
	}
	x.associations[u.Name] = append(x.associations[u.Name], a)
	x.check(e[0], u)
}

func (x *userImporter) importUserSetting(u *v1.User, a *v1.Association, s setting) {
	switch earlierShares, hasShares := x.sharesOf[u.Name]; {
	case s.is("GrpTRESMins", "GrpCPUMins") && a.Partition == "":
		x.importBudget(s, job.BudgetName(a.Herd, u.Name))
	case s.is("DefaultAccount"):
		x.defaults[u.Name] = x.herdOf(s.value)
		x.reportImported(s, "user %s", u.Name)
	case isShares(s) && hasShares && earlierShares != s.value:
		x.reportSkipped(s, "user %s has %d shares in all accounts", u.Name, u.Shares)
	case isShares(s):
		u.Shares, x.sharesOf[u.Name] = x.shares(s, "user "+u.Name, true), s.value
	case isJobLimit(s): // importJobLimits reports it
	case s.is("GrpTRES", "GrpJobs", "GrpSubmitJobs"):
		x.reportSkipped(s, "a user's limits apply to all accounts together; set them with `runink user set`")
	case s.is("AdminLevel", "Coordinator"):
		x.reportSkipped(s, "only operators, and root on a submit host, manage the jobs of other users")
	default:
		x.reportSkipped(s, "Runink has no such setting for a user")
	}
}

// accessOf returns the associations that a user needs. A herd needs none if the user may simply use it everywhere. The
// herds that the dump does not mention keep theirs.
func (x *userImporter) accessOf(u *v1.User) *v1.UserAccess {
	imported := x.associations[u.Name]
	access := &v1.UserAccess{}
	for _, a := range u.Access.GetAssociations() {
		if slices.Contains(u.Herds, a.Herd) && !slices.ContainsFunc(imported, func(b *v1.Association) bool { return b.Herd == a.Herd }) {
			access.Associations = append(access.Associations, a)
		}
	}
	for _, a := range imported {
		if slices.ContainsFunc(imported, func(b *v1.Association) bool { return b.Herd == a.Herd && (b.Partition != "" || len(b.Qos) > 0) }) {
			access.Associations = append(access.Associations, a)
		}
	}
	if u.Access == nil && len(access.Associations) == 0 {
		return nil
	}
	return access
}

func (im *importer) lookUpGroups(keys []string) map[string]*v1.Group {
	groups, err := im.names.Groups(slicesx.Distinct(keys))
	im.fail(err)
	return groups
}

// addGroups registers the names of groups.
func (im *importer) addGroups(groups []*v1.Group) {
	im.Site.Groups = append(im.Site.Groups, groups...)
	slices.SortStableFunc(im.Site.Groups, func(a, b *v1.Group) int { return cmp.Compare(a.Gid, b.Gid) })
	im.Site.Groups = slices.CompactFunc(im.Site.Groups, func(a, b *v1.Group) bool { return a.Gid == b.Gid })
}

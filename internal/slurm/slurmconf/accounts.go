package slurmconf

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
)

const rootAccount = "root"

// herdOf returns the herd name for an account. Herd names may contain only lower-case letters, digits and hyphens.
func herdOf(account string) string {
	return strings.NewReplacer("_", "-", ".", "-", " ", "-").Replace(strings.ToLower(account))
}

// withAncestors returns an account followed by its ancestors.
func (im *importer) withAncestors(account string) (all []string) {
	for ; account != rootAccount; account = im.parents[account] {
		all = append(all, account)
	}
	return append(all, rootAccount)
}

// qosRule holds the QOS names that an account may use, and its default QOS. An account inherits the rule from its
// parent.
type qosRule struct {
	allowed    []string
	defaultQOS string
}

// apply applies a setting such as QOS=+long,-normal or DefaultQOS=long. It reports whether s is a QOS setting.
func (r *qosRule) apply(s setting) bool {
	if s.is("DefaultQOS") {
		r.defaultQOS = strings.ToLower(s.value)
	} else if s.is("QOS", "QOSLevel") {
		names := split(strings.ToLower(s.value))
		r.allowed = slices.Clone(r.allowed)
		if len(names) == 0 || !strings.ContainsAny(names[0][:1], "+-") {
			r.allowed = nil
		}
		for _, name := range names {
			bare := strings.TrimLeft(name, "+-")
			r.allowed = slices.DeleteFunc(r.allowed, func(q string) bool { return q == bare })
			if name[0] != '-' {
				r.allowed = append(r.allowed, bare)
			}
		}
	}
	return s.is("DefaultQOS", "QOS", "QOSLevel")
}

// list returns the allowed QOS with the default first. Without a DefaultQOS, Slurm's default is "normal".
func (r qosRule) list() []string { return withFirst(r.allowed, cmp.Or(r.defaultQOS, "normal")) }

func withFirst(list []string, first string) []string {
	if at := slices.Index(list, first); at > 0 {
		return slices.Concat(list[at:at+1], list[:at], list[at+1:])
	}
	return list
}

func (im *importer) importAccounts() {
	rules, parent, byHerd := map[string]qosRule{}, rootAccount, map[string]string{}
	for _, e := range im.dump {
		name := strings.ToLower(e[0].value)
		switch {
		case e[0].is("Cluster"):
			im.reportSkipped(e[0], "the cluster keeps its own name")
			rule := qosRule{}
			for _, s := range e[1:] {
				if rule.apply(s) {
					im.reportImported(s, "default for all accounts")
				} else {
					im.reportSkipped(s, noSuchSetting)
				}
			}
			rules[rootAccount] = rule
		case e[0].is("Parent"):
			if _, known := im.parents[name]; !known && name != rootAccount {
				im.fail(e[0].errorf("account %s is not defined on an earlier line", name))
				return
			}
			parent = name
		case e[0].is("Account", "Project"):
			if otherAccount, taken := byHerd[herdOf(name)]; taken || name == rootAccount {
				im.fail(e[0].errorf("accounts %s and %s would both become herd %s", cmp.Or(otherAccount, name), name, herdOf(name)).WithHint("rename one of them in the file"))
				return
			}
			byHerd[herdOf(name)], im.parents[name] = name, parent
			rules[name] = im.importAccount(e, parent, rules[parent])
		}
	}
}

func (im *importer) importAccount(e entry, parent string, rule qosRule) qosRule {
	herd := herdOf(e[0].value)
	im.check(e[0], &v1.Herd{Name: herd})
	if !slices.Contains(im.cluster.Herds, herd) {
		im.Herds = append(im.Herds, herd)
	}
	im.reportImported(e[0], "herd %s", herd)
	if herd != strings.ToLower(e[0].value) {
		im.reportSkipped(e[0], "the name changes: jobs must use --account=%s", herd)
	}
	if parent != rootAccount {
		im.reportSkipped(e[0], "the parent account %s is ignored: all accounts are on one level and compete by their own shares", parent)
	}
	a := findOrAdd(&im.Site.Accounts, im.cluster.Site.GetAccounts(), &v1.JobAccount{Name: herd})
	for _, s := range e[1:] {
		switch {
		case rule.apply(s):
			im.reportImported(s, "herd %s", herd)
		case s.is("Fairshare", "Share", "Shares"):
			a.Shares = im.shares(s, "herd "+herd)
		case s.is("GrpTRESMins", "GrpCPUMins"):
			im.importBudget(s, herd)
		case s.is("GrpTRES"):
			im.reportSkipped(s, "a herd's quota also limits its pipelines; set it with `runink herd put`")
		default:
			im.reportSkipped(s, noSuchSetting)
		}
	}
	a.Qos = rule.list()
	for _, name := range a.Qos {
		im.requireQOS(e[0], name)
	}
	im.check(e[0], a)
	return rule
}

// sharesOfParent is the value that a dump contains for Fairshare=parent.
const sharesOfParent = "2147483647"

func (im *importer) shares(s setting, owner string) int64 {
	if strings.EqualFold(s.value, "parent") || s.value == sharesOfParent || s.value == "0" {
		im.reportSkipped(s, "%s gets 1 share", owner)
		return 1
	}
	im.reportImported(s, "%s", owner)
	return im.count(s)
}

// importUsers makes each user a member of the accounts under which the dump lists that user.
func (im *importer) importUsers(f Files) {
	if !slices.ContainsFunc(im.dump, func(e entry) bool { return e[0].is("User") }) {
		return
	}
	unixUsers, parent := im.unixUsers(f), rootAccount
	defaults, shares, byUID := map[string]string{}, map[string]int64{}, map[uint32]string{}
	for _, u := range im.cluster.Site.GetUsers() {
		byUID[u.Uid] = u.Name
	}
	for _, e := range im.dump {
		if e[0].is("Parent") {
			parent = strings.ToLower(e[0].value)
		}
		if !e[0].is("User") {
			continue
		}
		unix := unixUsers[e[0].value]
		switch uidOwner := byUID[unix.GetUid()]; {
		case unix == nil:
			im.reportSkipped(e[0], "the user is not in %s; create a complete file with `getent passwd`", f.Passwd)
		case unix.Uid == 0 || unix.Gid == 0:
			im.reportSkipped(e[0], "root and its group cannot run jobs")
		case parent == rootAccount:
			im.reportSkipped(e[0], "the root account does not become a herd")
		case uidOwner != "" && uidOwner != unix.Name:
			im.reportSkipped(e[0], "user %s already has uid %d", uidOwner, unix.Uid)
		case slices.ContainsFunc(e, func(s setting) bool { return s.is("Partition") }) && !im.hasUnrestrictedAssociation(e[0].value, parent):
			im.reportSkipped(e[0], "the user may use account %s only in some partitions, which Runink cannot enforce; add the user with `runink user put`", parent)
		default:
			u := findOrAdd(&im.Site.Users, im.cluster.Site.GetUsers(), &v1.User{Name: unix.Name})
			byUID[unix.Uid], u.Uid, u.Gid, u.Groups, u.Home = u.Name, unix.Uid, unix.Gid, unix.Groups, unix.Home
			if !slices.Contains(u.Herds, herdOf(parent)) {
				u.Herds = append(u.Herds, herdOf(parent))
			}
			im.reportImported(e[0], "uid %d in herd %s", u.Uid, herdOf(parent))
			for _, s := range e[1:] {
				switch earlierShares, hasShares := shares[u.Name]; {
				case s.is("GrpTRESMins", "GrpCPUMins") && !slices.ContainsFunc(e, func(s setting) bool { return s.is("Partition") }):
					im.importBudget(s, job.BudgetName(herdOf(parent), u.Name))
				case s.is("DefaultAccount"):
					defaults[u.Name] = herdOf(s.value)
					im.reportImported(s, "user %s", u.Name)
				case s.is("Fairshare", "Share", "Shares") && hasShares && strconv.FormatInt(earlierShares, 10) != s.value:
					im.reportSkipped(s, "user %s has %d shares in all accounts", u.Name, earlierShares)
				case s.is("Fairshare", "Share", "Shares"):
					u.Shares = im.shares(s, "user "+u.Name)
					shares[u.Name] = u.Shares
				default:
					im.reportSkipped(s, "Runink has no such setting for a user")
				}
			}
			u.Herds = withFirst(u.Herds, defaults[u.Name])
			im.check(e[0], u)
		}
	}
}

// hasUnrestrictedAssociation reports whether the dump lets a user use an account in all partitions.
func (im *importer) hasUnrestrictedAssociation(user, account string) bool {
	parent := rootAccount
	return slices.ContainsFunc(im.dump, func(e entry) bool {
		if e[0].is("Parent") {
			parent = strings.ToLower(e[0].value)
		}
		return parent == account && e[0].is("User") && e[0].value == user && !slices.ContainsFunc(e, func(s setting) bool { return s.is("Partition") })
	})
}

// unixUsers reads files in passwd(5) and group(5) format. If a name appears more than once, the first line wins.
func (im *importer) unixUsers(f Files) map[string]*v1.User {
	users := map[string]*v1.User{}
	forEachEntry := func(file string, columns int, fn func(id func(int) uint32, fields []string)) {
		all, err := im.lines(file)
		im.fail(err)
		for _, l := range all {
			fields := strings.Split(l.text, ":")
			switch {
			case l.text == "" || strings.ContainsAny(l.text[:1], "#+-"): // + and - refer to NIS
			case len(fields) != columns:
				im.fail(l.errorf("expected %d colon-separated fields", columns))
			default:
				fn(func(i int) uint32 { return uint32(im.count(setting{l.Place, "id", fields[i]})) }, fields)
			}
		}
	}
	forEachEntry(f.Passwd, 7, func(id func(int) uint32, fields []string) {
		if users[fields[0]] == nil {
			users[fields[0]] = &v1.User{Name: fields[0], Uid: id(2), Gid: id(3), Home: fields[5]}
		}
	})
	forEachEntry(f.Group, 4, func(id func(int) uint32, fields []string) {
		for _, member := range split(fields[3]) {
			if u, gid := users[member], id(2); u != nil && gid != 0 && gid != u.Gid && !slices.Contains(u.Groups, gid) {
				u.Groups = append(u.Groups, gid)
			}
		}
	})
	return users
}

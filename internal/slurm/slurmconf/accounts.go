package slurmconf

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

const rootAccount = "root"

// herdOf returns the name of an account's herd, which may have only lower-case letters, digits and hyphens.
func herdOf(account string) string {
	return strings.NewReplacer("_", "-", ".", "-", " ", "-").Replace(strings.ToLower(account))
}

// lineage returns an account and those above it.
func (im *importer) lineage(account string) (all []string) {
	for ; account != rootAccount; account = im.parents[account] {
		all = append(all, account)
	}
	return append(all, rootAccount)
}

// qosRule is the QOS that an account may use, and the default among them. An account inherits it from its parent.
type qosRule struct {
	allowed   []string
	preferred string
}

// change applies a setting such as QOS=+long,-normal or DefaultQOS=long, and reports whether it is one.
func (r *qosRule) change(s setting) bool {
	if s.is("DefaultQOS") {
		r.preferred = strings.ToLower(s.value)
	} else if s.is("QOS", "QOSLevel") {
		names := split(strings.ToLower(s.value))
		if r.allowed = slices.Clone(r.allowed); len(names) == 0 || !strings.ContainsAny(names[0][:1], "+-") {
			r.allowed = nil
		}
		for _, name := range names {
			bare := strings.TrimLeft(name, "+-")
			if r.allowed = slices.DeleteFunc(r.allowed, func(q string) bool { return q == bare }); name[0] != '-' {
				r.allowed = append(r.allowed, bare)
			}
		}
	}
	return s.is("DefaultQOS", "QOS", "QOSLevel")
}

// list puts the default first. Without a DefaultQOS, Slurm uses normal.
func (r qosRule) list() []string { return withFirst(r.allowed, cmp.Or(r.preferred, "normal")) }

func withFirst(list []string, first string) []string {
	if at := slices.Index(list, first); at > 0 {
		return slices.Concat(list[at:at+1], list[:at], list[at+1:])
	}
	return list
}

func (im *importer) takeAccounts() {
	rules, parent, byHerd := map[string]qosRule{}, rootAccount, map[string]string{}
	for _, e := range im.dump {
		name := strings.ToLower(e[0].value)
		switch {
		case e[0].is("Cluster"):
			im.left(e[0], "the cluster keeps its own name")
			rule := qosRule{}
			for _, s := range e[1:] {
				if rule.change(s) {
					im.took(s, "the default of all accounts")
				} else {
					im.left(s, noSuchSetting)
				}
			}
			rules[rootAccount] = rule
		case e[0].is("Parent"):
			if _, known := im.parents[name]; !known && name != rootAccount {
				im.fail(e[0].errorf("no earlier line defines the account %s", name))
				return
			}
			parent = name
		case e[0].is("Account", "Project"):
			if other, taken := byHerd[herdOf(name)]; taken || name == rootAccount {
				im.fail(e[0].errorf("the accounts %s and %s would both be the herd %s", cmp.Or(other, name), name, herdOf(name)).WithHint("rename one in the file"))
				return
			}
			byHerd[herdOf(name)], im.parents[name] = name, parent
			rules[name] = im.takeAccount(e, parent, rules[parent])
		}
	}
}

func (im *importer) takeAccount(e entry, parent string, rule qosRule) qosRule {
	herd := herdOf(e[0].value)
	im.check(e[0], &v1.Herd{Name: herd})
	if !slices.Contains(im.cluster.Herds, herd) {
		im.Herds = append(im.Herds, herd)
	}
	if im.took(e[0], "herd %s", herd); herd != strings.ToLower(e[0].value) {
		im.left(e[0], "its name: jobs must say --account=%s", herd)
	}
	if parent != rootAccount {
		im.left(e[0], "its place below %s: all accounts are on one level, and compete by their own shares", parent)
	}
	a := named(&im.Site.Accounts, im.cluster.Site.GetAccounts(), &v1.JobAccount{Name: herd})
	for _, s := range e[1:] {
		switch {
		case rule.change(s):
			im.took(s, "herd %s", herd)
		case s.is("Fairshare", "Share", "Shares"):
			a.Shares = im.shares(s, "herd "+herd)
		case s.is("GrpTRES"):
			im.left(s, "the quota of a herd also limits its pipelines; set it with `runink herd put`")
		default:
			im.left(s, noSuchSetting)
		}
	}
	a.Qos = rule.list()
	for _, name := range a.Qos {
		im.requireQOS(e[0], name)
	}
	im.check(e[0], a)
	return rule
}

// sharesOfParent is how a dump writes Fairshare=parent.
const sharesOfParent = "2147483647"

func (im *importer) shares(s setting, of string) int64 {
	if strings.EqualFold(s.value, "parent") || s.value == sharesOfParent || s.value == "0" {
		im.left(s, "%s gets 1 share", of)
		return 1
	}
	im.took(s, "%s", of)
	return im.count(s)
}

// takeUsers makes each user a member of the accounts below which the dump lists the user.
func (im *importer) takeUsers(f Files) {
	if !slices.ContainsFunc(im.dump, func(e entry) bool { return e[0].is("User") }) {
		return
	}
	known, parent := im.unixUsers(f), rootAccount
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
		unix := known[e[0].value]
		switch other := byUID[unix.GetUid()]; {
		case unix == nil:
			im.left(e[0], "%s lacks the user; write a complete file with `getent passwd`", f.Passwd)
		case unix.Uid == 0 || unix.Gid == 0:
			im.left(e[0], "root and its group cannot run jobs")
		case parent == rootAccount:
			im.left(e[0], "the account root does not become a herd")
		case other != "" && other != unix.Name:
			im.left(e[0], "user %s has the uid %d", other, unix.Uid)
		case slices.ContainsFunc(e, func(s setting) bool { return s.is("Partition") }) && !im.hasWholeAssociation(e[0].value, parent):
			im.left(e[0], "the user may use account %s only in some partitions, and Runink cannot restrict that; add the user with `runink user put`", parent)
		default:
			u := named(&im.Site.Users, im.cluster.Site.GetUsers(), &v1.User{Name: unix.Name})
			byUID[unix.Uid], u.Uid, u.Gid, u.Groups, u.Home = u.Name, unix.Uid, unix.Gid, unix.Groups, unix.Home
			if !slices.Contains(u.Herds, herdOf(parent)) {
				u.Herds = append(u.Herds, herdOf(parent))
			}
			im.took(e[0], "uid %d in herd %s", u.Uid, herdOf(parent))
			for _, s := range e[1:] {
				switch earlier, has := shares[u.Name]; {
				case s.is("DefaultAccount"):
					defaults[u.Name] = herdOf(s.value)
					im.took(s, "user %s", u.Name)
				case s.is("Fairshare", "Share", "Shares") && has && strconv.FormatInt(earlier, 10) != s.value:
					im.left(s, "user %s has %d shares in all accounts", u.Name, earlier)
				case s.is("Fairshare", "Share", "Shares"):
					u.Shares = im.shares(s, "user "+u.Name)
					shares[u.Name] = u.Shares
				default:
					im.left(s, "Runink has no such setting for a user")
				}
			}
			u.Herds = withFirst(u.Herds, defaults[u.Name])
			im.check(e[0], u)
		}
	}
}

// hasWholeAssociation reports whether the dump lets a user use an account in all partitions.
func (im *importer) hasWholeAssociation(user, account string) bool {
	parent := rootAccount
	return slices.ContainsFunc(im.dump, func(e entry) bool {
		if e[0].is("Parent") {
			parent = strings.ToLower(e[0].value)
		}
		return parent == account && e[0].is("User") && e[0].value == user && !slices.ContainsFunc(e, func(s setting) bool { return s.is("Partition") })
	})
}

// unixUsers reads files in the forms of passwd(5) and group(5). The first line of a name counts.
func (im *importer) unixUsers(f Files) map[string]*v1.User {
	users := map[string]*v1.User{}
	each := func(file string, columns int, fn func(id func(int) uint32, fields []string)) {
		all, err := im.lines(file)
		im.fail(err)
		for _, l := range all {
			fields := strings.Split(l.text, ":")
			switch {
			case l.text == "" || strings.ContainsAny(l.text[:1], "#+-"): // + and - refer to NIS
			case len(fields) != columns:
				im.fail(l.errorf("expected %d fields with colons between them", columns))
			default:
				fn(func(i int) uint32 { return uint32(im.count(setting{l.Place, "id", fields[i]})) }, fields)
			}
		}
	}
	each(f.Passwd, 7, func(id func(int) uint32, fields []string) {
		if users[fields[0]] == nil {
			users[fields[0]] = &v1.User{Name: fields[0], Uid: id(2), Gid: id(3), Home: fields[5]}
		}
	})
	each(f.Group, 4, func(id func(int) uint32, fields []string) {
		for _, member := range split(fields[3]) {
			if u, gid := users[member], id(2); u != nil && gid != 0 && gid != u.Gid && !slices.Contains(u.Groups, gid) {
				u.Groups = append(u.Groups, gid)
			}
		}
	})
	return users
}

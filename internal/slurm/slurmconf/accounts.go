package slurmconf

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
)

const (
	rootAccount = "root"
	// maxHerdStem leaves room for a number in a herd's name.
	maxHerdStem = 58
)

// herdOf returns the herd for an account. A herd that already has the account's name is reused. Otherwise the name is
// that of job.HerdOf, with a number if another account has it.
func (im *importer) herdOf(account string) string {
	account = strings.ToLower(account)
	if herd := im.herds[account]; herd != "" {
		return herd
	}
	taken := map[string]bool{}
	for _, a := range im.cluster.Site.GetAccounts() {
		if strings.EqualFold(a.Names.GetSlurm(), account) {
			im.herds[account] = a.Name
			return a.Name
		}
		taken[a.Name] = a.Names.GetSlurm() != ""
	}
	for _, herd := range im.herds {
		taken[herd] = true
	}
	herd := cmp.Or(job.HerdOf(account), "account")
	stem := job.HerdOf(herd[:min(len(herd), maxHerdStem)])
	if Validate(&v1.Herd{Name: herd}) != nil {
		herd = stem
	}
	for n := 2; taken[herd]; n++ {
		herd = fmt.Sprint(stem, "-", n)
	}
	im.herds[account] = herd
	return herd
}

// addAccount plans the herd and the rules for the account that s names.
func (im *importer) addAccount(s setting) *v1.JobAccount {
	herd := im.herdOf(s.value)
	im.check(s, &v1.Herd{Name: herd})
	if !slices.Contains(im.cluster.Herds, herd) && !slices.Contains(im.Herds, herd) {
		im.Herds = append(im.Herds, herd)
	}
	a := findOrAdd(&im.Site.Accounts, im.cluster.Site.GetAccounts(), &v1.JobAccount{Name: herd})
	if herd != s.value {
		a.Names = &v1.AccountNames{Slurm: s.value, Groups: a.Names.GetGroups()}
	}
	return a
}

// withAncestors returns an account followed by its ancestors.
func (im *importer) withAncestors(account string) (all []string) {
	for ; account != rootAccount && account != ""; account = im.parents[account] {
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
	for _, e := range im.dump { // An account whose name is a valid herd name must get that herd.
		if e[0].is("Account", "Project") && strings.EqualFold(job.HerdOf(e[0].value), e[0].value) {
			im.herdOf(e[0].value)
		}
	}
	parent := rootAccount
	for _, e := range im.dump {
		name := strings.ToLower(e[0].value)
		_, isDefined := im.parents[name]
		isDefined = isDefined || name == rootAccount
		switch {
		case e[0].is("Cluster"):
			im.importClusterDefaults(e)
		case e[0].is("Parent") && !isDefined:
			im.fail(e[0].errorf("account %s is not defined on an earlier line", name))
			return
		case e[0].is("Parent"):
			parent = name
		case e[0].is("Account", "Project") && isDefined:
			im.fail(e[0].errorf("account %s is defined twice", name).WithHint("pass the dump of only one cluster"))
			return
		case e[0].is("Account", "Project"):
			im.parents[name] = parent
			im.jobLimits[name] = inheritJobLimits(im.jobLimits[parent], e)
			im.qosRules[name] = im.importAccount(e, parent, im.qosRules[parent])
		}
	}
}

func (im *importer) importClusterDefaults(e entry) {
	im.reportIrrelevant(e[0], "the cluster keeps its own name")
	rule := qosRule{}
	for _, s := range e[1:] {
		switch {
		case rule.apply(s):
			im.reportImported(s, "default for all accounts")
		case isJobLimit(s):
			im.reportImported(s, "default for all users")
		case s.is("Fairshare", "Classification"):
			im.reportIrrelevant(s, "there is only one cluster")
		default:
			im.reportSkipped(s, noSuchSetting)
		}
	}
	im.qosRules[rootAccount], im.jobLimits[rootAccount] = rule, inheritJobLimits(nil, e)
}

func (im *importer) importAccount(e entry, parent string, rule qosRule) qosRule {
	a := im.addAccount(e[0])
	im.reportImported(e[0], "herd %s", a.Name)
	if parent != rootAccount {
		im.reportSkipped(e[0], "it competes by its own shares with all accounts, and not within %s", parent)
	}
	for _, s := range e[1:] {
		switch {
		case rule.apply(s):
			im.reportImported(s, "herd %s", a.Name)
		case isJobLimit(s):
			im.reportImported(s, "default for the users of herd %s", a.Name)
		case isShares(s):
			a.Shares = im.shares(s, "herd "+a.Name, false)
		case s.is("GrpTRESMins", "GrpCPUMins"):
			im.importBudget(s, a.Name)
		case s.is("GrpTRES"):
			im.reportSkipped(s, "a herd's quota also limits its pipelines; set it with `runink herd put`")
		case s.is("Description", "Organization", "Comment"):
			im.reportIrrelevant(s, "it is only a note")
		default:
			im.reportSkipped(s, noSuchSetting)
		}
	}
	a.Qos = im.requireAll(e[0], rule)
	im.check(e[0], a)
	return rule
}

// requireAll returns the QOS of a rule, and ensures that they exist.
func (im *importer) requireAll(s setting, rule qosRule) []string {
	for _, name := range rule.allowed {
		im.requireQOS(s, name)
	}
	if len(rule.allowed) > 1 && !slices.Contains(rule.allowed, cmp.Or(rule.defaultQOS, "normal")) {
		im.reportSkipped(s, "its default QOS is not among those that it may use, so a job without --qos gets %s instead of being refused", rule.allowed[0])
	}
	return rule.list()
}

package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/getent"
	"github.com/runink/runink/internal/slurm/job"
)

// normalQOS is Slurm's default, which an account may use without its being defined.
const normalQOS = "normal"

// herdNamer returns a function that converts the name of a Slurm account to that of its herd.
func herdNamer(s *v1.Site) func(string) string {
	return func(account string) string {
		for _, a := range s.Accounts {
			if strings.EqualFold(a.Names.GetSlurm(), account) {
				return a.Name
			}
		}
		return job.HerdOf(account)
	}
}

// accountOf is the inverse of herdNamer.
func accountOf(s *v1.Site, herd string) string {
	return cmp.Or(named(s.Accounts, herd).GetNames().GetSlurm(), herd)
}

func (c *Command) addAccount(ctx context.Context, config *v1.Configuration, name string, r request) (bool, error) {
	herd := herdNamer(config.Site)(name)
	if a := named(config.Site.Accounts, herd); a != nil {
		if other := a.Names.GetSlurm(); !strings.EqualFold(name, herd) && !strings.EqualFold(name, other) {
			return false, cmdline.Invalid("account %s would need the herd %s, which belongs to another account", name, herd).WithHint("choose another name")
		}
		return false, nil
	}
	if named(config.Herds, herd) == nil {
		config.Herds = append(config.Herds, &v1.Herd{Name: herd})
	}
	a := &v1.JobAccount{Name: herd}
	if name = strings.ToLower(name); name != herd {
		a.Names = &v1.AccountNames{Slurm: name}
	}
	config.Site.Accounts = append(config.Site.Accounts, a)
	return c.modifyAccount(ctx, config, herd, r)
}

func (c *Command) modifyAccount(_ context.Context, config *v1.Configuration, name string, r request) (bool, error) {
	s := config.Site
	herd := named(config.Herds, herdNamer(s)(name))
	if herd == nil {
		return false, nil
	}
	a := named(s.Accounts, herd.Name)
	if a == nil {
		a = &v1.JobAccount{Name: herd.Name}
		s.Accounts = append(s.Accounts, a)
	}
	var defaultQOS string
	before, isReplaced := slices.Clone(a.Qos), false
	err := setters{
		"Fairshare Shares": parsed(&a.Shares, parseMaximum[int64]),
		"QOS QosLevel+": func(qos assignment) error {
			isReplaced = isReplaced || qos.operator == ""
			return setAccountQOS(s, a, qos)
		},
		"DefaultQOS":               text(&defaultQOS),
		"GrpTRES":                  tres(&herd.Quota),
		"GrpTRESMins":              tresMinutes(s, herd.Name),
		"Description Organization": c.ignored,
		"Parent": func(parent assignment) error {
			if parent.value != "root" {
				return cmdline.Unsupported("a hierarchy of accounts").WithHint("omit the parent, and set Fairshare")
			}
			return nil
		},
	}.apply(r.settings)
	if err != nil {
		return false, err
	}
	if defaultQOS == "" {
		hasNewDefault := isReplaced && len(a.Qos) > 0 // The first QOS of a new list is the default.
		if len(before) > 0 && !slices.Contains(a.Qos, before[0]) && !hasNewDefault {
			return false, errDefaultQOS(a, before[0])
		}
		return true, nil
	}
	if defaultQOS = strings.ToLower(defaultQOS); !slices.Contains(a.Qos, defaultQOS) {
		return false, cmdline.Invalid("account %s does not have access to its default QOS %s", name, defaultQOS).WithHint("add QOS+=%s", defaultQOS)
	}
	a.Qos = moveToFront(a.Qos, defaultQOS)
	return true, nil
}

// errDefaultQOS refuses to remove an account's default QOS. Its jobs would silently get other limits, or none.
func errDefaultQOS(a *v1.JobAccount, qos string) error {
	name := cmp.Or(a.Names.GetSlurm(), a.Name)
	return cmdline.Invalid("%s is the default QOS of account %s", qos, name).
		WithHint("choose another default with sacctmgr modify account %s set QOS+=NAME DefaultQOS=NAME", name)
}

// setAccountQOS keeps the QOS normal when another is added. An account without a list has it implicitly.
func setAccountQOS(s *v1.Site, a *v1.JobAccount, qos assignment) error {
	if len(a.Qos) == 0 && qos.operator == "+" {
		a.Qos = []string{normalQOS}
	}
	err := list(&a.Qos, strings.ToLower)(qos)
	if slices.Contains(a.Qos, normalQOS) && named(s.Qos, normalQOS) == nil {
		s.Qos = append(s.Qos, &v1.QOS{Name: normalQOS})
	}
	return err
}

// deleteAccount removes an account's users, rules and budgets. It keeps the herd, which may own pipelines and their data.
func (c *Command) deleteAccount(_ context.Context, config *v1.Configuration, name string, _ request) (bool, error) {
	s := config.Site
	herd := herdNamer(s)(name)
	found := named(s.Accounts, herd) != nil
	for _, u := range slices.Clone(s.Users) {
		removed, err := leaveHerds(s, u, []string{herd})
		if err != nil {
			return false, err
		}
		found = found || removed
	}
	s.Accounts = withoutNamed(s.Accounts, herd)
	s.Budgets = withoutNamed(s.Budgets, herd)
	if found {
		c.Notice("the herd %s keeps its data; delete it with `runink herd delete %[1]s`", herd)
	}
	return found, nil
}

// leaveHerds removes a user from herds, and deletes a user who has no others. It reports whether the user was in any.
func leaveHerds(s *v1.Site, u *v1.User, herds []string) (bool, error) {
	remaining := slicesx.Without(u.Herds, func(herd string) bool { return slices.Contains(herds, herd) })
	switch {
	case len(remaining) == len(u.Herds):
		return false, nil
	case len(remaining) == 0:
		s.Users = withoutNamed(s.Users, u.Name)
	case remaining[0] != u.Herds[0]:
		return false, cmdline.Invalid("%s is the default account of user %s", accountOf(s, u.Herds[0]), u.Name).
			WithHint("first run sacctmgr modify user %s set DefaultAccount=%s", u.Name, accountOf(s, remaining[0]))
	}
	for _, herd := range herds {
		s.Budgets = withoutNamed(s.Budgets, job.BudgetName(herd, u.Name))
	}
	if u.Access != nil {
		u.Access.Associations = slices.DeleteFunc(u.Access.Associations, func(a *v1.Association) bool { return slices.Contains(herds, a.Herd) })
	}
	u.Herds = remaining
	return true, nil
}

func herdsOf(s *v1.Site, accounts []string) (herds []string) {
	for _, account := range accounts {
		herds = append(herds, herdNamer(s)(account))
	}
	return herds
}

func (c *Command) addUser(ctx context.Context, config *v1.Configuration, name string, r request) (bool, error) {
	s := config.Site
	u := named(s.Users, name)
	if u == nil {
		found, err := getent.Users(ctx, []string{name})
		if err != nil {
			return false, err
		}
		if u = found[name]; u == nil {
			return false, cmdline.Invalid("There is no uid for user '%.80s'", name).WithHint("create the Unix user first, or use `runink user put`")
		}
		if known := named(s.Users, u.Name); known != nil { // The name service has several spellings of the name.
			u = known
		} else {
			getent.WithholdLargeGroups(u)
			s.Users = append(s.Users, u)
		}
	}
	r.accounts = slices.Clone(r.accounts)
	for _, setting := range r.settings {
		if a, _ := parseAssignment(setting); len(a.key) > len("Default") && abbreviates(a.key, "DefaultAccount") {
			r.accounts = append(r.accounts, a.value)
		}
	}
	if len(r.accounts) == 0 {
		return false, cmdline.Invalid("Need name of account to add user to.").WithHint("add Account=NAME")
	}
	before := len(u.Herds)
	for i, herd := range herdsOf(s, r.accounts) {
		if named(config.Herds, herd) == nil {
			return false, cmdline.Invalid("This account '%.80s' doesn't exist.", r.accounts[i]).WithHint("add it with sacctmgr add account")
		}
		u.Herds = slicesx.AppendNew(u.Herds, herd)
	}
	if len(u.Herds) == before {
		return false, nil
	}
	return c.modifyUser(ctx, config, u.Name, r)
}

func (c *Command) modifyUser(_ context.Context, config *v1.Configuration, name string, r request) (bool, error) {
	s := config.Site
	u := named(s.Users, name)
	herds := slicesx.Without(u.GetHerds(), func(herd string) bool {
		return len(r.accounts) > 0 && !slices.Contains(herdsOf(s, r.accounts), herd)
	})
	if len(herds) == 0 {
		return false, nil
	}
	// Slurm has these settings for each of a user's accounts, but Runink has them once.
	forAllHerds := func(set func(assignment) error) func(assignment) error {
		return func(a assignment) error {
			if len(herds) < len(u.Herds) {
				c.Notice("%s applies to all accounts of user %s", a.key, name)
			}
			return set(a)
		}
	}
	limits := ensure(&u.Limits)
	return true, setters{
		"Fairshare Shares": forAllHerds(parsed(&u.Shares, parseMaximum[int64])),
		"MaxJobs":          forAllHerds(parsed(&limits.Jobs, parseMaximum[int64])),
		"MaxSubmitJobs":    forAllHerds(parsed(&limits.Submitted, parseMaximum[int64])),
		"GrpTRES":          forAllHerds(tres(&limits.Running)),
		"GrpTRESMins": func(a assignment) (err error) {
			for i := 0; i < len(herds) && err == nil; i++ {
				err = tresMinutes(s, job.BudgetName(herds[i], name))(a)
			}
			return err
		},
		"DefaultAccount": func(a assignment) error {
			herd := herdNamer(s)(a.value)
			if !slices.Contains(u.Herds, herd) {
				return errors.New("the user is not in that account")
			}
			u.Herds = moveToFront(u.Herds, herd)
			return nil
		},
	}.apply(r.settings)
}

func (c *Command) deleteUser(_ context.Context, config *v1.Configuration, name string, r request) (bool, error) {
	s := config.Site
	u := named(s.Users, name)
	if u == nil {
		return false, nil
	}
	herds := u.Herds
	if len(r.accounts) > 0 {
		herds = herdsOf(s, r.accounts)
	}
	for _, herd := range herds {
		if err := c.checkStaysRemoved(s, u, herd); err != nil {
			return false, err
		}
	}
	return leaveHerds(s, u, herds)
}

// checkStaysRemoved refuses to remove a user from a herd that the user has through a Unix group. The next submission
// would add the user again, without the limits and associations.
func (c *Command) checkStaysRemoved(s *v1.Site, u *v1.User, herd string) error {
	groups := strings.Join(named(s.Accounts, herd).GetNames().GetGroups(), ",")
	if groups == "" || !slices.Contains(u.Herds, herd) || slices.Contains(u.Directory.GetLapsed(), herd) {
		return nil
	}
	if slices.Contains(u.Directory.GetHerds(), herd) {
		return cmdline.Invalid("user %s has account %s through a Unix group, and would get it again with the next job", u.Name, herd).
			WithHint("remove the user from the groups %s and run `runink user sync`, or change the groups with `runink job-account set %s --groups`", groups, herd)
	}
	c.Notice("account %s admits the groups %s, so user %s can still use it as a member of one of them", herd, groups, u.Name)
	return nil
}

func (c *Command) addQOS(ctx context.Context, config *v1.Configuration, name string, r request) (bool, error) {
	if name = strings.ToLower(name); named(config.Site.Qos, name) != nil {
		return false, nil
	}
	config.Site.Qos = append(config.Site.Qos, &v1.QOS{Name: name})
	return c.modifyQOS(ctx, config, name, r)
}

func (c *Command) modifyQOS(_ context.Context, config *v1.Configuration, name string, r request) (bool, error) {
	q := named(config.Site.Qos, strings.ToLower(name))
	if q == nil {
		return false, nil
	}
	class := ensure(&q.Class)
	return true, setters{
		"Priority":                      parsed(&class.Priority, parseNumber[int64]),
		"PreemptMode":                   parsed(&class.Preempt, parsePreemptMode),
		"GraceTime":                     parsed(&class.GraceSeconds, parseNumber[int64]),
		"MaxWall MaxWallDurationPerJob": parsed(&q.MaxTimeSeconds, cmdline.ParseLimit),
		"MaxJobsPerUser MaxJobsPU":      parsed(&q.MaxJobsPerUser, parseMaximum[int64]),
		"MaxTRESPerUser MaxTRESPU":      tres(&q.MaxPerUser),
		"MaxTRESPerJob MaxTRES":         func(a assignment) error { return tres(&ensure(&q.Rules).MaxPerJob)(a) },
		"GrpTRES":                       tres(&q.MaxTotal),
		"GrpTRESMins":                   tresMinutes(config.Site, job.QOSBudgetPrefix+q.Name),
		"Description":                   c.ignored,
		// Slurm's Preempt would otherwise be taken as an abbreviation of PreemptMode.
		"Preempt+": func(assignment) error {
			return cmdline.Unsupported("lists of preemptable QOS").WithHint("use `runink qos set %s --tier 1`", q.Name)
		},
	}.apply(r.settings)
}

func deleteQOS(_ context.Context, config *v1.Configuration, name string, _ request) (bool, error) {
	s := config.Site
	if name = strings.ToLower(name); named(s.Qos, name) == nil {
		return false, nil
	}
	for _, a := range s.Accounts {
		if slices.Index(a.Qos, name) == 0 {
			return false, errDefaultQOS(a, name)
		}
		a.Qos = without(a.Qos, name)
	}
	s.Qos = withoutNamed(s.Qos, name)
	s.Budgets = withoutNamed(s.Budgets, job.QOSBudgetPrefix+name)
	return true, nil
}

package slurm

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

const sacctmgrVerbs = "list user|associations|account|qos|cluster [NAME] [withassoc] [user=|account=NAME,...] [format=FIELD,...]"

func sacctmgrCommand() command {
	return command{
		usage:   "[OPTION]... " + sacctmgrVerbs + "\nList your accounts. Example: sacctmgr -n -s list user $USER format=account%20",
		run:     (*process).sacctmgr,
		options: cmdline.Syntax{Supported: `associations|s immediate|i noheader|n parsable|p parsable2|P readonly|r help|h`, Ignored: `quiet|Q verbose|v`, Rejected: `json? yaml?`},
	}
}

// listing holds the parsed arguments of sacctmgr.
type listing struct {
	entity    string              // user, association, account, qos or cluster
	names     map[string][]string // name filters, by entity
	format    string
	withAssoc bool
}

// neutralKeywords do not change a listing, because Runink has no sub-accounts, coordinators, inherited limits or deleted
// records. They are written without a final s.
var neutralKeywords = []string{"where", "tree", "withsubaccount", "withcoord", "withcoordinator", "woplimit", "withdeleted"}

func parseListing(args []string) (l listing, err error) {
	argMatches := func(at int, word string) bool {
		return at < len(args) && len(args[at]) >= 2 && strings.HasPrefix(word+"s", strings.ToLower(args[at]))
	}
	entities := []string{"user", "association", "account", "qos", "cluster"}
	at := slices.IndexFunc(entities, func(entity string) bool { return argMatches(1, entity) })
	if !argMatches(0, "list") && !argMatches(0, "show") || at < 0 {
		return l, cmdline.Unsupported("sacctmgr "+strings.Join(args[:min(2, len(args))], " ")).
			WithHint("use %s; operators can also add, modify or delete an account, user or qos", sacctmgrVerbs)
	}
	l = listing{entity: entities[at], names: map[string][]string{}}
	nameEntity := strings.Replace(l.entity, "association", "user", 1)
	for _, arg := range args[2:] {
		key, value, hasValue := strings.Cut(arg, "=")
		key = strings.TrimSuffix(strings.ToLower(key), "s")
		switch {
		case !hasValue && slices.Contains(neutralKeywords, key):
		case !hasValue && key == "withassoc":
			l.withAssoc = true
		case !hasValue || key == "name":
			l.names[nameEntity] = append(l.names[nameEntity], notation.SplitList(cmp.Or(value, arg))...)
		case key == "format":
			l.format = value
		case key == "cluster" || l.entity != "qos" && (key == "user" || key == "account"):
			l.names[key] = append(l.names[key], notation.SplitList(value)...)
		default:
			return l, cmdline.Unsupported("the condition "+printable(arg)).WithHint("use %s", sacctmgrVerbs)
		}
	}
	return l, nil
}

// sacctmgr lists the caller's accounts, which workflow engines check before they submit. If the caller is not a
// registered user, it lists all accounts.
func (p *process) sacctmgr(ctx context.Context, o *options, args []string) error {
	if p.isAdminVerb(args) {
		return p.runAdminVerb(ctx, o, args)
	}
	l, err := parseListing(args)
	if err != nil {
		return err
	}
	site, err := p.siteWith(ctx, &v1.ListPartitionsRequest{Users: true})
	if err != nil {
		return err
	}
	if !matchesFilter(l.names["cluster"], site.Cluster) {
		return cmdline.Invalid("the cluster condition does not match this cluster, %s", site.Cluster).WithHint("omit the condition")
	} else if l.entity == "qos" {
		return printListing(p, o, qosFields(site), cmp.Or(l.format, "Name,Priority,GraceTime,PreemptMode,GrpTRES,MaxWall,MaxTRESPU,MaxJobsPU"),
			slices.DeleteFunc(site.Qos, func(q *v1.QOS) bool { return !matchesFilter(l.names["qos"], q.Name) }))
	}
	if caller := site.Caller; caller != nil {
		site.Users = []*v1.User{caller}
		if slices.ContainsFunc(l.names["user"], func(name string) bool { return name != caller.Name }) {
			return cmdline.Unsupported("listing other users' accounts with sacctmgr").WithHint("run the command as root")
		}
	}
	l.withAssoc = l.withAssoc || o.Has("associations") || l.entity == "association"
	format := "Cluster,User,Account,DefaultAccount"
	if l.entity == "cluster" {
		format = "Cluster"
	} else if l.entity == "account" && !l.withAssoc {
		format = "Account,Descr,Org"
	}
	return printListing(p, o, associationFields(site), cmp.Or(l.format, format), l.associations(site.Users))
}

// association links a user to an account. An account row has no user, and the cluster row has neither a user nor an
// account.
type association struct {
	user    *v1.User
	account string
	access  *v1.Association // nil if the user may use the account in all partitions, with its QOS
}

// associationsIn returns a user's rows for one account.
func associationsIn(u *v1.User, herd string) (rows []association) {
	for _, a := range u.Access.GetAssociations() {
		if a.Herd == herd {
			rows = append(rows, association{u, herd, a})
		}
	}
	if len(rows) == 0 {
		return []association{{user: u, account: herd}}
	}
	return rows
}

func (l listing) associations(users []*v1.User) (rows []association) {
	if l.entity == "cluster" {
		return []association{{}}
	}
	for _, u := range users {
		herds := slicesx.Without(u.Herds, func(herd string) bool {
			return !matchesFilter(l.names["account"], herd) || !matchesFilter(l.names["user"], u.Name)
		})
		for i, herd := range herds {
			if l.entity == "account" && !l.withAssoc {
				rows = append(rows, association{account: herd})
			} else if l.withAssoc {
				rows = append(rows, associationsIn(u, herd)...)
			} else if i == 0 {
				rows = append(rows, association{user: u, account: herd})
			}
		}
	}
	if l.entity == "account" {
		slices.SortStableFunc(rows, func(a, b association) int { return cmp.Compare(a.account, b.account) })
	}
	return slices.Compact(rows)
}

func printListing[T any](p *process, o *options, fields []field[T], format string, rows []T) error {
	widths := map[string]int{"DefaultAccount": 14, "QOS": 20, "Descr": 20, "Org": 20, "PreemptMode": 11, "GrpTRES": 20, "MaxWall": 11, "MaxTRESPU": 20, "MaxJobsPU": 9}
	for _, f := range fields {
		widths[f.name] = cmp.Or(widths[f.name], max(10, len(f.name)))
	}
	spellings := strings.NewReplacer("peruser", "pu", "peraccount", "pa", "perjob", "", "submitjobs", "submit", "fairshare", "share", "walldurationperjob", "wall",
		"description", "descr", "organization", "org", "qoslevel", "qos")
	columns, err := accountColumns(o, fields, widths, spellings.Replace(strings.ToLower(format)))
	if err != nil {
		return cmdline.Invalid("%w", err).WithHint("use format=all to see the fields")
	}
	printAccounts(p, o, columns, rows)
	return nil
}

// absentLimits lists the Slurm limits that Runink does not have. They are printed as empty, like unset limits in
// Slurm.
const absentLimits = "GrpCPUs GrpCPUMins GrpJobs GrpJobsAccrue GrpNodes GrpSubmit GrpTRESRunMins GrpWall MaxCPUs MaxCPUMins MaxJobsAccrue " +
	"MaxNodes MaxTRES MaxTRESMins MaxTRESPerNode GrpMem GrpMemory GrpCPURunMins MaxCPUsPU MaxNodesPU MaxJobsAccruePU MaxJobsAccruePA MaxTRESRunMinsPU " +
	"MinCPUs MinPrioThreshold"

func associationFields(site *v1.ListPartitionsResponse) []field[association] {
	accounts := map[string]*v1.JobAccount{}
	for _, a := range site.Accounts {
		accounts[a.Name] = a
	}
	qos := func(r association) string {
		return cmp.Or(strings.Join(r.access.GetQos(), ","), strings.Join(accounts[r.account].GetQos(), ","), "normal")
	}
	return slices.Concat([]field[association]{
		{name: "Cluster", text: constantText[association](site.Cluster)},
		{name: "User", text: func(r association) string { return r.user.GetName() }},
		{name: "DefaultAccount", text: func(r association) string {
			if r.user == nil {
				return ""
			}
			return r.user.Herds[0]
		}},
		{name: "QOS", text: qos},
		{name: "DefaultQOS", text: func(r association) string { return strings.Split(qos(r), ",")[0] }},
		{name: "Share", text: func(r association) string {
			if r.user == nil {
				return decimal(max(1, accounts[r.account].GetShares()))
			}
			return decimal(max(1, r.user.Shares))
		}},
		{name: "MaxJobs", text: func(r association) string { return ifSet(r.user.GetLimits().GetJobs(), decimal) }},
		{name: "MaxSubmit", text: func(r association) string { return ifSet(r.user.GetLimits().GetSubmitted(), decimal) }},
		{name: "GrpTRES", text: func(r association) string { return limitsText(r.user.GetLimits().GetRunning()) }},
		{name: "GrpTRESMins", text: func(r association) string { return budgetText(site, job.BudgetName(r.account, r.user.GetName())) }},
	},
		fieldsFromList(func(r association) string { return r.account }, "Account Descr Org"),
		fieldsFromList(constantText[association]("None"), "AdminLevel"),
		fieldsFromList(func(r association) string { return r.access.GetPartition() }, "Partition"),
		fieldsFromList(constantText[association](""), "ParentName Priority MaxWall MaxTRESPU MaxTRESPA MinTRES "+absentLimits))
}

func qosFields(site *v1.ListPartitionsResponse) []field[*v1.QOS] {
	fields := append([]field[*v1.QOS]{
		{name: "Name", text: (*v1.QOS).GetName},
		{name: "Priority", text: func(q *v1.QOS) string { return decimal(q.Class.GetPriority()) }},
		{name: "GraceTime", text: func(q *v1.QOS) string { return longDuration(q.Class.GetGraceSeconds()) }},
		{name: "PreemptMode", text: func(q *v1.QOS) string { return cmp.Or(q.Class.GetPreempt(), "cluster") }},
		{name: "GrpTRES", text: func(q *v1.QOS) string { return limitsText(q.MaxTotal) }},
		{name: "GrpTRESMins", text: func(q *v1.QOS) string { return budgetText(site, job.QOSBudgetPrefix+q.Name) }},
		{name: "MaxWall", text: func(q *v1.QOS) string { return ifSet(q.MaxTimeSeconds, longDuration) }},
		{name: "MaxTRESPU", text: func(q *v1.QOS) string { return limitsText(q.MaxPerUser) }},
		{name: "MaxJobsPU", text: func(q *v1.QOS) string { return ifSet(q.MaxJobsPerUser, decimal) }},
		{name: "UsageFactor", text: constantText[*v1.QOS]("1.000000")},
		{name: "Flags", text: qosFlags},
	}, fieldsFromList(constantText[*v1.QOS](""), "Preempt PreemptExemptTime UsageThreshold MaxJobsPA MaxSubmitPU MaxSubmitPA MaxTRESPA MinTRES "+absentLimits)...)
	// A QOS does have this limit. It keeps its place, because scripts count the columns of format=all.
	perJob := slices.IndexFunc(fields, func(f field[*v1.QOS]) bool { return f.name == "MaxTRES" })
	fields[perJob].text = func(q *v1.QOS) string { return limitsText(q.Rules.GetMaxPerJob()) }
	return fields
}

func qosFlags(q *v1.QOS) string {
	if q.Rules.GetOverridesPartition() {
		return "OverPartQOS"
	}
	return ""
}

func ifSet(n int64, text func(int64) string) string {
	if n == 0 {
		return ""
	}
	return text(n)
}

func limitsText(r *v1.Resources) string {
	text := ifSet(r.GetMilliCpu(), func(n int64) string { return ",cpu=" + decimal(n/1000) }) +
		ifSet(r.GetMemory(), func(n int64) string { return ",mem=" + memoryText(n) })
	for _, name := range slices.Sorted(maps.Keys(r.GetNamed())) {
		text += "," + resourceName(name) + "=" + decimal(r.Named[name])
	}
	return strings.TrimPrefix(text, ",")
}

// findBudget returns the named budget, or nil.
func findBudget(site *v1.ListPartitionsResponse, name string) *v1.Budget {
	return slicesx.First(site.Budgets, func(b *v1.Budget) bool { return b.Name == name })
}

func budgetText(site *v1.ListPartitionsResponse, name string) (text string) {
	b := cmp.Or(findBudget(site, name), &v1.Budget{})
	if b.CpuSeconds != nil {
		text = "cpu=" + decimal(*b.CpuSeconds/60)
	}
	if b.GpuSeconds != nil {
		text += ",gres/gpu=" + decimal(*b.GpuSeconds/60)
	}
	return strings.TrimPrefix(text, ",")
}

package slurm

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job/notation"
	"github.com/runink/runink/internal/slurm/cmdline"
)

const sacctmgrVerbs = "list user|associations [NAME] [withassoc] [format=FIELD,...], or list qos [NAME] [format=FIELD,...]"

func sacctmgrCommand() command {
	return command{
		usage:   "[OPTION]... " + sacctmgrVerbs + "\nList your accounts. Example: sacctmgr -n -s list user $USER format=account%20",
		run:     (*process).sacctmgr,
		options: cmdline.Syntax{Built: `associations|s noheader|n parsable|p parsable2|P readonly|r help|h`, Tuning: `immediate|i quiet|Q verbose|v`, Refused: `json? yaml?`},
	}
}

// sacctmgr lists the caller's accounts, which workflow engines check before they submit.
func (p *process) sacctmgr(ctx context.Context, o *options, args []string) error {
	is := func(at int, word string) bool {
		return at < len(args) && len(args[at]) >= 2 && strings.HasPrefix(word, strings.ToLower(args[at]))
	}
	if !is(0, "list") && !is(0, "show") || !is(1, "users") && !is(1, "associations") && !is(1, "qos") {
		return cmdline.Unsupported("sacctmgr "+strings.Join(args[:min(2, len(args))], " ")).
			WithHint("use %s; operators change users and accounts with `runink user` and `runink herd`", sacctmgrVerbs)
	}
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	if is(1, "qos") {
		return p.listQOS(o, site.Qos, args[2:])
	}
	qos := map[string][]string{}
	for _, a := range site.Accounts {
		qos[a.Name] = a.Qos
	}
	qosOf := func(r accountRow) string { return cmp.Or(strings.Join(qos[r.Spec.Herd], ","), "normal") }
	me, each, format := site.Caller, o.Has("associations") || is(1, "associations"), ""
	for _, arg := range args[2:] {
		switch key, value, assigns := strings.Cut(arg, "="); {
		case strings.EqualFold(arg, "where"):
		case strings.EqualFold(arg, "withassoc"):
			each = true
		case assigns && strings.EqualFold(key, "format"):
			format = value
		case assigns && strings.EqualFold(key, "cluster") && value == site.Cluster:
		case assigns && !slices.Contains([]string{"user", "users", "name", "names"}, strings.ToLower(key)):
			return cmdline.Unsupported("the condition "+arg).WithHint("use %s", sacctmgrVerbs)
		case cmp.Or(value, key) != me.GetName():
			return cmdline.Unsupported("the accounts of other users in sacctmgr").WithHint("operators list them with `runink user list`")
		}
	}
	fields := []field[accountRow]{
		{name: "Cluster", text: always[accountRow](site.Cluster)},
		{name: "User", text: always[accountRow](me.GetName())},
		{name: "Account", text: func(r accountRow) string { return r.Spec.Herd }},
		{name: "DefaultAccount", text: func(accountRow) string { return me.Herds[0] }},
		{name: "Partition", text: always[accountRow]("")}, // an association is never limited to one
		{name: "QOS", text: qosOf},
		{name: "DefaultQOS", text: func(r accountRow) string { return strings.Split(qosOf(r), ",")[0] }},
	}
	widths := map[string]int{"Cluster": 10, "User": 10, "Account": 10, "DefaultAccount": 14, "Partition": 10, "QOS": 20, "DefaultQOS": 10}
	columns, err := accountColumns(o, fields, widths, cmp.Or(format, "Cluster,User,Account,DefaultAccount"))
	if err != nil {
		return cmdline.Invalid("%w", err).WithHint("format=all shows the fields")
	}
	var rows []accountRow
	for i, herd := range me.GetHerds() {
		if each || i == 0 {
			rows = append(rows, accountRow{Job: &v1.Job{Spec: &v1.JobSpec{Herd: herd}}})
		}
	}
	printAccounts(p, o, columns, rows)
	return nil
}

// listQOS lists the QOS that the caller's accounts may name. A limit that is not set is empty, as in Slurm.
func (p *process) listQOS(o *options, all []*v1.QOS, args []string) error {
	format := "all"
	for _, arg := range args {
		switch key, value, assigns := strings.Cut(arg, "="); {
		case strings.EqualFold(arg, "where"):
		case assigns && strings.EqualFold(key, "format"):
			format = value
		case assigns && !strings.EqualFold(key, "name") && !strings.EqualFold(key, "names"):
			return cmdline.Unsupported("the condition "+arg).WithHint("use %s", sacctmgrVerbs)
		default:
			all = slices.DeleteFunc(all, func(q *v1.QOS) bool { return !slices.Contains(notation.SplitList(cmp.Or(value, key)), q.Name) })
		}
	}
	ifSet := func(n int64, text func(int64) string) string {
		if n == 0 {
			return ""
		}
		return text(n)
	}
	limits := func(r *v1.Resources) string {
		text := ifSet(r.GetMilliCpu(), func(n int64) string { return ",cpu=" + decimal(n/1000) }) +
			ifSet(r.GetMemory(), func(n int64) string { return ",mem=" + memoryText(n) })
		for _, name := range slices.Sorted(maps.Keys(r.GetNamed())) {
			text += "," + resourceName(name) + "=" + decimal(r.Named[name])
		}
		return strings.TrimPrefix(text, ",")
	}
	fields := []field[*v1.QOS]{
		{name: "Name", text: (*v1.QOS).GetName},
		{name: "Priority", text: func(q *v1.QOS) string { return decimal(q.Class.GetPriority()) }},
		{name: "GraceTime", text: func(q *v1.QOS) string { return longDuration(q.Class.GetGraceSeconds()) }},
		{name: "PreemptMode", text: func(q *v1.QOS) string { return cmp.Or(q.Class.GetPreempt(), "cluster") }},
		{name: "GrpTRES", text: func(q *v1.QOS) string { return limits(q.MaxTotal) }},
		{name: "MaxWall", text: func(q *v1.QOS) string { return ifSet(q.MaxTimeSeconds, longDuration) }},
		{name: "MaxTRESPU", text: func(q *v1.QOS) string { return limits(q.MaxPerUser) }},
		{name: "MaxJobsPU", text: func(q *v1.QOS) string { return ifSet(q.MaxJobsPerUser, decimal) }},
	}
	widths := map[string]int{"Name": 10, "Priority": 10, "GraceTime": 10, "PreemptMode": 11, "GrpTRES": 20, "MaxWall": 11, "MaxTRESPU": 20, "MaxJobsPU": 9}
	columns, err := accountColumns(o, fields, widths, strings.ReplaceAll(strings.ToLower(format), "peruser", "pu"))
	if err != nil {
		return cmdline.Invalid("%w", err).WithHint("format=all shows the fields")
	}
	printAccounts(p, o, columns, all)
	return nil
}

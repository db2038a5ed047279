package slurm

import (
	"cmp"
	"context"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

const sacctmgrVerbs = "list user|associations [NAME] [withassoc] [format=Cluster,User,Account,DefaultAccount]"

func sacctmgrCommand() command {
	return command{
		usage:   "[OPTION]... " + sacctmgrVerbs + "\nList your accounts. Example: sacctmgr -n -s list user $USER format=account%20",
		run:     (*process).sacctmgr,
		options: syntax{built: `associations|s noheader|n parsable|p parsable2|P readonly|r help|h`, tuning: `immediate|i quiet|Q verbose|v`, refused: `json? yaml?`},
	}
}

// sacctmgr lists the caller's accounts, which workflow engines check before they submit.
func (p *process) sacctmgr(ctx context.Context, o *options, args []string) error {
	is := func(at int, word string) bool {
		return at < len(args) && len(args[at]) >= 2 && strings.HasPrefix(word, strings.ToLower(args[at]))
	}
	if !is(0, "list") && !is(0, "show") || !is(1, "users") && !is(1, "associations") {
		return unsupported("sacctmgr "+strings.Join(args[:min(2, len(args))], " ")).
			WithHint("use %s; operators change users and accounts with `runink user` and `runink herd`", sacctmgrVerbs)
	}
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	me, each, format := site.Caller, o.has("associations") || is(1, "associations"), ""
	for _, arg := range args[2:] {
		switch key, value, assigns := strings.Cut(arg, "="); {
		case strings.EqualFold(arg, "where"):
		case strings.EqualFold(arg, "withassoc"):
			each = true
		case assigns && strings.EqualFold(key, "format"):
			format = value
		case assigns && strings.EqualFold(key, "cluster") && value == site.Cluster:
		case assigns && !slices.Contains([]string{"user", "users", "name", "names"}, strings.ToLower(key)):
			return unsupported("the condition "+arg).WithHint("use %s", sacctmgrVerbs)
		case cmp.Or(value, key) != me.GetName():
			return unsupported("the accounts of other users in sacctmgr").WithHint("operators list them with `runink user list`")
		}
	}
	fields := []field[accountRow]{
		{name: "Cluster", text: always[accountRow](site.Cluster)},
		{name: "User", text: always[accountRow](me.GetName())},
		{name: "Account", text: func(r accountRow) string { return r.Spec.Herd }},
		{name: "DefaultAccount", text: func(accountRow) string { return me.Herds[0] }},
	}
	widths := map[string]int{"Cluster": 10, "User": 10, "Account": 10, "DefaultAccount": 14}
	columns, err := accountColumns(o, fields, widths, cmp.Or(format, "Cluster,User,Account,DefaultAccount"))
	if err != nil {
		return invalid("%w", err).WithHint("use %s", sacctmgrVerbs)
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

package slurm

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// nodeGroup is one row of sinfo. Its nodes have the same value in every column, except for the aggregated fields in
// sumLetters.
type nodeGroup = *v1.PartitionNodes

// sumLetters lists the format letters of the aggregated fields, which show a sum or a range over the nodes of a
// group.
const sumLetters = "ACDFNOe"

func sinfoCommand() command {
	return command{
		usage: "[OPTION]...\nList partitions and nodes. Example: sinfo -N -l",
		run:   (*process).sinfo,
		options: cmdline.Syntax{
			Supported: `all|a clusters|cluster|M= dead|d exact|e Format|O= format|o= helpformat helpFormat helpstate hide json? list-reasons|R local long|l noconvert
				Node|N nodes|n= noheader|h partition|p= reservation|T responding|r sort|S= states|t= summarize|s help`,
			Ignored:   `verbose|v`,
			Rejected:  `federation future|F iterate|i= yaml?`,
			Variables: `SINFO_FORMAT SINFO_PARTITION SINFO_SORT`,
		},
	}
}

func (p *process) sinfo(ctx context.Context, o *options, args []string) error {
	if err := p.loadRelease(ctx); err != nil {
		return err
	}
	fields, r := nodeFields(), p.release()
	if r.nodeFields != nil {
		fields = replaceFields(fields, r.nodeFields())
	}
	if o.Has("helpstate") {
		fmt.Fprintln(p.Stdout, strings.Join(strings.Fields(nodeStateNames), "\n"))
		return nil
	}
	if o.Has("helpformat") || o.Has("helpFormat") {
		printFields(p, fields)
		return nil
	}
	matches := nodeFilter(o)
	columns, err := chooseColumns(o, fields, r.sinfoFormats.choose(o))
	if err := cmp.Or(rejectArguments(args), err, o.Err, p.CheckCluster(ctx, o)); err != nil {
		return err
	}
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	if o.Has("reservation") {
		p.printReservations(o, site.Reservations)
		return nil
	}
	var rows []nodeGroup
	for _, x := range site.Partitions {
		if !matchesFilter(o.List("partition"), x.Partition.Name) || x.Hidden && !o.Has("all") && !o.Has("partition") {
			continue
		}
		unfiltered := len(x.Nodes) == 0 && !slices.ContainsFunc([]string{"Node", "list-reasons", "nodes", "states", "dead"}, o.Has)
		named := !o.Has("Node") && (hasColumn(columns, "Partition") || hasColumn(columns, "PartitionName"))
		if unfiltered || r.emptyPartitions && named && !slices.ContainsFunc(x.Nodes, matches) {
			rows = append(rows, &v1.PartitionNodes{Partition: x.Partition})
		}
		for _, n := range x.Nodes {
			if matches(n) {
				rows = append(rows, &v1.PartitionNodes{Partition: x.Partition, Nodes: []*v1.JobNode{n}})
			}
		}
	}
	if o.Has("json") && !p.usesCurrentSchema(o) {
		return printJSON(ctx, p, o, "nodes", Nodes(rows), nodeJSON, nil)
	}
	if o.Has("json") { // Slurm groups these rows as in the table, and also by the use of generic resources.
		columns = append(columns, column[nodeGroup]{field: fields[slices.IndexFunc(fields, func(f field[nodeGroup]) bool { return f.name == "GresUsed" })]})
	}
	order := "N"
	if !o.Has("Node") {
		rows, order = groupNodes(rows, columns), r.sinfoFormats.order
	}
	byFirstNode := []field[nodeGroup]{{name: "NodeList", text: func(g nodeGroup) string { return firstNode(g).Name }}}
	if err := sortRows(rows, replaceFields(fields, byFirstNode), cmp.Or(o.Text("sort"), order)); err != nil {
		return err
	}
	if o.Has("json") {
		return printJSON(ctx, p, o, "sinfo", rows, nil, func(e Encoder, g nodeGroup) object { return e.nodeGroup(site, g) })
	}
	keepDefaultMark(columns)
	printTable(p, o, columns, rows)
	return nil
}

// keepDefaultMark makes a narrow column cut the name of the default partition, and not the asterisk after it.
func keepDefaultMark(columns []column[nodeGroup]) {
	for i, c := range columns {
		if c.letter != 'P' || c.width == 0 || c.autoWidth {
			continue
		}
		columns[i].text = func(g nodeGroup) string {
			if g.Partition.IsDefault {
				return fmt.Sprintf("%.*s*", c.width-1, g.Partition.Name)
			}
			return g.Partition.Name
		}
	}
}

func (f sinfoFormats) choose(o *options) string {
	switch long := o.Has("long"); {
	case o.Has("summarize"):
		return f.summary
	case o.Has("list-reasons") && long:
		return f.reasonsLong
	case o.Has("list-reasons"):
		return f.reasons
	case o.Has("Node") && long:
		return f.byNodeLong
	case o.Has("Node"):
		return f.byNode
	case long:
		return f.long
	}
	return f.plain
}

// nodeStateNames lists the states that --states accepts. Runink's nodes never have many of them.
const nodeStateNames = `all idle mix mixed alloc allocated drain drained drng draining down comp completing resv reserved maint plnd planned fail
	unk unknown cloud failg failing futr future inval npc perfctrs power_down powered_down powering_down powering_up
	reboot_issued reboot_requested not_responding maintenance blocked reboot reboot^`

func nodeFilter(o *options) func(*v1.JobNode) bool {
	synonyms := strings.NewReplacer("+", "&", "no_respond", "not_responding")
	names, states := cmdline.Value(o, "nodes", notation.ExpandHosts), notation.SplitList(synonyms.Replace(strings.ToLower(o.Text("states"))))
	for state := range strings.FieldsFuncSeq(strings.Join(states, "&"), func(r rune) bool { return r == '&' }) {
		if !slices.Contains(strings.Fields(nodeStateNames), strings.TrimPrefix(state, "~")) {
			o.Fail("states", cmdline.Invalid("expected one or more of idle, mix, alloc, drain, drng, resv, maint and down"))
		}
	}
	return func(n *v1.JobNode) bool {
		s, lost := stateOf(n), n.State == "lost"
		if o.Has("dead") && !lost || o.Has("responding") && lost || o.Has("list-reasons") && !o.Has("states") && nodeReason(n) == "" {
			return false
		}
		nodeStates := append(strings.Split(strings.ToLower(s.flags), "+"), s.short, s.long, "all")
		if n.AllocatedCpus > 0 { // As in Slurm, this includes a node that is partly allocated.
			nodeStates = append(nodeStates, "alloc", "allocated")
		}
		hasAll := func(joined string) bool {
			return !slices.ContainsFunc(strings.Split(joined, "&"), func(state string) bool {
				name, negated := strings.CutPrefix(state, "~")
				return slices.Contains(nodeStates, name) == negated
			})
		}
		return matchesFilter(names, n.Name) && (len(states) == 0 || slices.ContainsFunc(states, hasAll))
	}
}

// groupNodes merges rows that are equal in all non-aggregated columns. If a group covers several partitions, a node
// that is in more than one of them is added to the group only once.
func groupNodes(rows []nodeGroup, columns []column[nodeGroup]) (groups []nodeGroup) {
	byKey, counted := map[string]nodeGroup{}, map[string]bool{}
	for _, row := range rows {
		key := ""
		for _, c := range columns {
			if strings.IndexByte(sumLetters, c.letter) < 0 {
				key += c.cell(row) + "\n"
			}
		}
		if group := byKey[key]; group == nil {
			byKey[key], groups = row, append(groups, row)
		} else if !counted[key+nodeNames(row)] {
			group.Nodes = append(group.Nodes, row.Nodes...)
		}
		counted[key+nodeNames(row)] = true
	}
	return groups
}

// usage counts nodes or CPUs as allocated, idle, other and total.
type usage struct{ allocated, idle, total int32 }

func (u usage) String() string {
	return fmt.Sprintf("%d/%d/%d/%d", u.allocated, u.idle, u.total-u.allocated-u.idle, u.total)
}

// usageOf sums the CPUs of a group, counting at most maxPerNode for each node. If maxPerNode is 1, the result counts
// nodes.
func usageOf(g nodeGroup, maxPerNode int32) (u usage) {
	for _, n := range g.Nodes {
		total, allocated := min(maxPerNode, n.Cpus), min(maxPerNode, n.AllocatedCpus)
		u.total, u.allocated = u.total+total, u.allocated+allocated
		if n.State == nodeReady {
			u.idle += total - allocated
		}
	}
	return u
}

func availability(g nodeGroup) string {
	switch closed := g.Partition.Rules.GetClosed(); {
	case closed && g.Partition.Down:
		return "inactive"
	case closed:
		return "drain"
	case g.Partition.Down:
		return "down"
	}
	return "up"
}

func nodeFields() []field[nodeGroup] {
	ofNode := func(text func(*v1.JobNode) string) func(nodeGroup) string {
		return func(g nodeGroup) string {
			if len(g.Nodes) == 0 {
				return "n/a"
			}
			return text(g.Nodes[0])
		}
	}
	return append([]field[nodeGroup]{
		{'P', "Partition", "PARTITION", func(g nodeGroup) string {
			if g.Partition.IsDefault {
				return g.Partition.Name + "*"
			}
			return g.Partition.Name
		}, nil},
		{'R', "PartitionName", "PARTITION", func(g nodeGroup) string { return g.Partition.Name }, nil},
		{'a', "Available", "AVAIL", availability, nil},
		{'l', "Time", "TIMELIMIT", func(g nodeGroup) string {
			if g.Partition.MaxTimeSeconds == 0 {
				return "infinite"
			}
			return shortDuration(g.Partition.MaxTimeSeconds)
		}, func(g nodeGroup) int64 { return cmp.Or(g.Partition.MaxTimeSeconds, math.MaxInt64) }},
		{'L', "DefaultTime", "DEFAULTTIME", func(g nodeGroup) string {
			return strings.Replace(limitText(g.Partition.DefaultTimeSeconds, shortDuration), "UNLIMITED", "n/a", 1)
		}, nil},
		{'s', "Size", "JOB_SIZE", func(g nodeGroup) string {
			return decimal(max(1, g.Partition.Rules.GetMinNodes())) + "-" + cmp.Or(ifSet(int64(g.Partition.MaxNodes), decimal), "infinite")
		}, nil},
		{'D', "Nodes", "NODES", func(g nodeGroup) string { return decimal(len(g.Nodes)) }, nil},
		{'A', "NodeAI", "NODES(A/I)", func(g nodeGroup) string { u := usageOf(g, 1); return decimal(u.allocated) + "/" + decimal(u.idle) }, nil},
		{'F', "NodeAIOT", "NODES(A/I/O/T)", func(g nodeGroup) string { return usageOf(g, 1).String() }, nil},
		{'C', "CPUsState", "CPUS(A/I/O/T)", func(g nodeGroup) string { return usageOf(g, math.MaxInt32).String() }, nil},
		{'N', "NodeList", "NODELIST", nodeNames, nil},
		{'n', "NodeHost", "HOSTNAMES", ofNode((*v1.JobNode).GetName), nil},
		{'t', "StateCompact", "STATE", ofNode(func(n *v1.JobNode) string { return stateOf(n).short }), nil},
		{'T', "StateLong", "STATE", ofNode(func(n *v1.JobNode) string { return stateOf(n).long }), nil},
		{'c', "CPUs", "CPUS", ofNode(func(n *v1.JobNode) string { return decimal(n.Cpus) }), nil},
		{'m', "Memory", "MEMORY", ofNode(func(n *v1.JobNode) string { return decimal(n.Memory >> 20) }), nil},
		{0, "AllocMem", "ALLOCMEM", ofNode(func(n *v1.JobNode) string { return decimal(n.AllocatedMemory >> 20) }), nil},
		{'f', "Features", "AVAIL_FEATURES", ofNode(nodeFeatures), nil},
		{'E', "Reason", "REASON", ofNode(func(n *v1.JobNode) string { return cmp.Or(nodeReason(n), "none") }), nil},
		{'G', "Gres", "GRES", ofNode(func(n *v1.JobNode) string { return gresText(n.Named) }), nil},
		{0, "GresUsed", "GRES_USED", ofNode(usedGresText), nil},
		{'O', "CPUsLoad", "CPU_LOAD", func(g nodeGroup) string { return loadText(g.Nodes...) }, nil},
		{'e', "FreeMem", "FREE_MEM", func(g nodeGroup) string { return freeMemoryText(g.Nodes...) }, nil},
		{'d', "Disk", "TMP_DISK", ofNode(func(n *v1.JobNode) string { return decimal(n.Scratch >> 20) }), nil},
	}, otherNodeFields(ofNode)...)
}

//go:build cluster

package sites

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

// site is a configuration of Slurm for the nodes w1 to w3.
type site struct {
	users      []user
	groups     []string
	accounts   []string // parents come before their children
	qos        []string // besides normal
	accounting []string // arguments of sacctmgr
	changes    []string // the same, for after the partitions have moved
	partitions []partition

	defaultPartition int
}

type user struct {
	name     string
	uid      int
	groups   []string // the first is the primary group
	accounts []string
}

type partition struct{ name, settings string }

type generator struct{ *rand.Rand }

func (g generator) oneIn(n int) bool            { return g.IntN(n) == 0 }
func (g generator) pick(items ...string) string { return items[g.IntN(len(items))] }

// some returns between one and limit items.
func (g generator) some(items []string, limit int) []string {
	items = slices.Clone(items)
	g.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
	return items[:1+g.IntN(min(limit, len(items)))]
}

func (g generator) list(items []string, limit int) string {
	return strings.Join(g.some(items, limit), ",")
}

func (g generator) site() *site {
	s := &site{
		groups:   []string{"staff_1", "Chem", "domain users", "gpu-users"},
		accounts: []string{"science", "chem_lab", "chem-lab", "bio.x", "teaching", "p_2024" + strings.Repeat("_long", g.IntN(2)*14)},
		qos:      []string{"long", "debug", "gpu_high", "scavenger"},
	}
	for i := range 14 {
		s.partitions = append(s.partitions, partition{fmt.Sprint(g.pick("p", "P", "Gpu.x"), i), g.partitionSettings(s)})
	}
	s.defaultPartition = g.IntN(3) // The last one counts.
	for i := range s.defaultPartition + 1 {
		s.partitions[i].settings += " Default=YES"
	}
	g.addAccounting(s)
	g.addChanges(s)
	return s
}

// addChanges adds what a site does between two imports. Slurm refuses to remove a user's first account.
func (g generator) addChanges(s *site) {
	s.accounting = append(s.accounting, "add account closed")
	s.changes = []string{"add account late parent=" + g.pick(s.accounts...)}
	for i := range s.users {
		u := &s.users[i]
		last := u.accounts[len(u.accounts)-1]
		switch {
		case i == 0:
			s.changes = append(s.changes, "delete user "+u.name)
		case i == 1:
			s.changes = append(s.changes, "add user "+u.name+" account=late")
			u.accounts = append(u.accounts, "late")
		case i == 2:
			s.accounting = append(s.accounting, "add user "+u.name+" account=closed")
			u.accounts = append(u.accounts, "closed")
		case len(u.accounts) > 1:
			s.changes = append(s.changes, "delete user "+u.name+" account="+last)
		}
	}
	s.changes = append(s.changes, "delete account closed")
}

// addAccounting adds the limits of the site's QOS, its accounts and its users.
func (g generator) addAccounting(s *site) {
	allQOS := append([]string{"normal"}, s.qos...)
	qosChoice := func() string {
		allowed := g.some(allQOS, 4)
		return " qos=" + strings.Join(allowed, ",") + " defaultqos=" + allowed[0]
	}
	for _, name := range allQOS {
		limits := g.pick("", "MaxWall=30", "MaxWall=120", "MaxTRESPerJob=cpu=2", "MaxTRESPerUser=cpu=4", "MaxWall=30 MaxTRESPerJob=cpu=6")
		s.accounting = append(s.accounting, "modify qos "+name+" set Flags="+g.pick("DenyOnLimit", "DenyOnLimit", "DenyOnLimit,OverPartQOS")+" "+limits)
	}
	for i, name := range s.accounts {
		command := "add account " + name + g.pick("", "", ` description="Ada's lab: a=b"`, " fairshare=5000000", " GrpTRESMins=cpu=6000000000")
		if i > 0 && g.oneIn(2) {
			command += " parent=" + g.pick(s.accounts[:i]...)
		}
		if !g.oneIn(3) {
			command += qosChoice()
		}
		s.accounting = append(s.accounting, command)
	}
	for i := range 6 {
		u := user{fmt.Sprint("user", i), 2100 + i, g.some(s.groups, 3), g.some(s.accounts, 3)}
		s.users = append(s.users, u)
		for k, account := range u.accounts {
			command := fmt.Sprintf("add user %s account=%s", u.name, account)
			isGeneral := k == 0 || !g.oneIn(5)
			if isGeneral {
				s.accounting = append(s.accounting, command+g.pick("", "", qosChoice()))
			}
			if !isGeneral || g.oneIn(3) {
				s.accounting = append(s.accounting, command+" partition="+s.partitions[g.IntN(len(s.partitions))].name+g.pick("", qosChoice()))
			}
		}
	}
}

func (g generator) partitionSettings(s *site) string {
	allQOS, text := append([]string{"normal"}, s.qos...), "Nodes=w[1-3]"
	for _, setting := range []struct {
		oneIn int
		text  string
	}{
		{5, `AllowGroups="` + g.list(s.groups, 3) + `"`},
		{6, "AllowAccounts=" + g.list(s.accounts, 4)},
		{5, "DenyAccounts=" + g.list(s.accounts, 2)},
		{5, "AllowQos=" + g.list(allQOS, 4)},
		{5, "DenyQos=" + g.list(allQOS, 2)},
		{4, "QOS=" + g.pick(allQOS...)},
		{8, g.pick("RootOnly=YES", "ReqResv=YES", "State=DRAIN", "State=INACTIVE", "AllocNodes=w3", "AllocNodes=n1,localhost", "Hidden=YES")},
		{3, g.pick("MaxTime=60", "MaxTime=60 DefaultTime=10", "DefaultTime=10")},
		{6, g.pick("MinNodes=2", "MaxNodes=1", "MaxNodes=2")},
		{6, "OverSubscribe=EXCLUSIVE"},
		{4, g.pick("DefMemPerNode=300", "DefMemPerCPU=200")},
		{3, g.pick("MaxMemPerNode=1000", "MaxMemPerCPU=400")},
	} {
		if g.oneIn(setting.oneIn) {
			text += " " + setting.text
		}
	}
	return text
}

// submission is one job, as options of sbatch and as a request.
type submission struct {
	user    user
	options string
	spec    *v1.JobSpec
}

func (g generator) submission(s *site) submission {
	x := submission{user: s.users[g.IntN(len(s.users))], spec: &v1.JobSpec{Name: "wrap", WorkDir: "/home", Output: "/dev/null"}}
	option := func(format string, value any) { x.options += fmt.Sprintf(" "+format, value) }
	if !g.oneIn(10) {
		x.spec.Partition = s.partitions[g.IntN(len(s.partitions))].name
		option("--partition=%s", x.spec.Partition)
	}
	if g.oneIn(2) {
		own := g.pick(x.user.accounts...)
		x.spec.Herd = g.pick(own, own, own, strings.ToUpper(own), g.pick(s.accounts...))
		option("--account=%s", x.spec.Herd)
	}
	if g.oneIn(3) {
		x.spec.Qos = g.pick(append([]string{"normal"}, s.qos...)...)
		x.spec.Qos = g.pick(x.spec.Qos, x.spec.Qos, strings.ToUpper(x.spec.Qos))
		option("--qos=%s", x.spec.Qos)
	}
	switch g.IntN(12) {
	case 0, 1:
		x.spec.TimeLimitSeconds = 60 * []int64{20, 45, 90, 200}[g.IntN(4)]
		option("--time=%d", x.spec.TimeLimitSeconds/60)
	case 2:
		x.spec.Memory = []int64{300, 700, 1100}[g.IntN(3)] << 20
		option("--mem=%d", x.spec.Memory>>20)
	case 3:
		x.spec.MemoryPerCpu = []int64{300, 700, 1100}[g.IntN(3)] << 20
		option("--mem-per-cpu=%d", x.spec.MemoryPerCpu>>20)
	case 4:
		x.spec.Nodes = 1 + g.Int32N(3)
		option("--nodes=%d", x.spec.Nodes)
	case 5:
		x.spec.CpusPerTask = 2 + g.Int32N(3)
		option("--cpus-per-task=%d", x.spec.CpusPerTask)
	case 6:
		x.spec.Labels = []string{g.pick("CPU_GEN:RME", "ib+", "absent")}
		option("--constraint=%s", x.spec.Labels[0])
	}
	return x
}

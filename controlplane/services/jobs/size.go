package jobs

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

const (
	// minMemory is what a job gets at least on a node: its first process and a shell must fit.
	minMemory = 48 << 20
	// maxNodes is the most nodes of one job, as in JobSpec. One log entry places them all.
	maxNodes = 1024
	// maxLabels bounds the labels of all slices of a job together. Each node that it excludes is one on each slice.
	maxLabels = 64 * maxNodes
)

// share is what a job gets on each of Count nodes.
type share struct {
	Count int32               `json:"count"`
	Tasks int32               `json:"tasks"`
	CPUs  int32               `json:"cpus"`
	Needs scheduler.Resources `json:"needs"`
}

// sizing divides a job among nodes. The division is fixed at submission, so that every attempt sees the same.
type sizing struct {
	spec      *v1.JobSpec
	partition *v1.Partition
	hosts     []runs.Host // that the job may have
	unit      int64       // thousandths of a processor for one CPU
}

var resourceName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.@/-]{0,99}$`)

func checkResourceNames(spec *v1.JobSpec) error {
	for i, counts := range []map[string]int64{spec.PerJob, spec.PerNode, spec.PerTask} {
		for name := range counts {
			if !resourceName.MatchString(name) || slices.Contains([]string{"cpu", "memory", "disk"}, name) || i > 0 && strings.HasPrefix(name, scheduler.Licence) {
				return errs.E(errs.Invalid, invalidGres, "%.80q is not a resource that a job can ask for in this way", name).WithHint("`sinfo -o %%G` lists the resources of nodes")
			}
		}
	}
	return nil
}

// shares returns the job's shares on the fewest nodes that hold it, larger shares first.
func (z *sizing) shares() ([]share, error) {
	spec := z.spec
	least := max(1, int(spec.Nodes), len(spec.NodeNames))
	most := min(maxNodes, int(cmp.Or(spec.MaxNodes, spec.Nodes, maxNodes)), int(cmp.Or(z.partition.MaxNodes, maxNodes)))
	if spec.Tasks > 0 {
		least = min(least, int(spec.Tasks))
		if perNode := spec.TasksPerNode; perNode > 0 {
			least = max(least, int((spec.Tasks+perNode-1)/perNode))
		}
	}
	switch {
	case len(spec.NodeNames) > least:
		return nil, errs.E(errs.Invalid, invalidNodeCount, "the job names %d nodes for %d tasks", len(spec.NodeNames), spec.Tasks).WithHint("raise --ntasks")
	case least > most:
		return nil, errs.E(errs.Invalid, invalidNodeCount, "the job needs %d nodes, and may have at most %d in partition %s", least, most, z.partition.Name).
			WithHint("check --nodes, --nodelist and --ntasks-per-node, or choose another partition")
	case least > len(z.hosts):
		return nil, errs.E(errs.Invalid, invalidNodeCount, "the job needs %d nodes, and partition %s has %d that suit it", least, z.partition.Name, len(z.hosts)).
			WithHint("ask for fewer; `sinfo` lists the nodes")
	}
	var err error
	for nodes := least; nodes <= min(most, len(z.hosts), int(cmp.Or(spec.Tasks, maxNodes))); nodes++ {
		shares := z.divide(nodes)
		if err = z.check(shares); err == nil {
			return shares, nil
		}
		if spec.Tasks == 0 && len(spec.PerJob) == 0 {
			break // more nodes would get the same share each
		}
	}
	return nil, err
}

// divide spreads tasks and resources evenly over so many nodes. The first ones get what is left over.
func (z *sizing) divide(nodes int) (all []share) {
	spec := z.spec
	tasks := cmp.Or(int64(spec.Tasks), int64(nodes)*int64(max(1, spec.TasksPerNode)))
	for i := range int64(nodes) {
		part := func(total int64) int64 { return (total + int64(nodes) - 1 - i) / int64(nodes) }
		counts := map[string]int64{}
		add := func(asked map[string]int64, amount func(name string, count int64) int64) {
			for name, count := range asked {
				if counts[name] += amount(name, count); strings.HasPrefix(name, model.GPU+"/") {
					counts[model.GPU] += amount(name, count)
				}
			}
		}
		add(spec.PerNode, func(_ string, count int64) int64 { return count })
		add(spec.PerTask, func(_ string, count int64) int64 { return count * part(tasks) })
		add(spec.PerJob, func(name string, count int64) int64 {
			if strings.HasPrefix(name, scheduler.Licence) {
				return count * (1 - min(i, 1))
			}
			return part(count)
		})
		gpus := min(counts[model.GPU], 1<<20)
		counted := part(tasks)
		if spec.Overcommit {
			counted = 1
		}
		cpus := min(max(counted*int64(max(1, spec.CpusPerTask)), gpus*int64(spec.CpusPerGpu), int64(spec.MinCpus)), 1<<20)
		s := share{Count: 1, Tasks: int32(part(tasks)), CPUs: int32(cpus), Needs: scheduler.Resources{
			MilliCPU: cpus * z.unit, Disk: spec.Scratch, Named: scheduler.NamedOf(counts),
			Memory: max(minMemory, cmp.Or(spec.Memory, gpus*spec.MemoryPerGpu, cpus*cmp.Or(spec.MemoryPerCpu, z.partition.MemoryPerCpu))),
		}}
		if n := len(all); n > 0 && all[n-1].Tasks == s.Tasks && all[n-1].Needs == s.Needs {
			all[n-1].Count++
		} else {
			all = append(all, s)
		}
	}
	return all
}

// check refuses shares that the hosts could not hold even if they were empty.
func (z *sizing) check(shares []share) error {
	first := 0
	for _, s := range shares {
		upTo, fitting, lacks := first+int(s.Count), 0, ""
		for _, h := range z.hosts {
			name := s.Needs.Lacking(h.Offers)
			if at := slices.Index(z.spec.NodeNames, h.Name); name != "" && at >= first && at < upTo {
				return z.tooLarge(s, name, "node "+h.Name+" has", h.Offers.Get(name))
			}
			if lacks = cmp.Or(lacks, name); name == "" {
				fitting++
			}
		}
		if first = upTo; fitting >= upTo {
			continue
		}
		most := slices.MaxFunc(z.hosts, func(a, b runs.Host) int { return cmp.Compare(a.Offers.Get(lacks), b.Offers.Get(lacks)) }).Offers.Get(lacks)
		if most < s.Needs.Get(lacks) {
			return z.tooLarge(s, lacks, "the nodes of partition "+z.partition.Name+" have at most", most)
		}
		return errs.E(errs.Invalid, noSuchNodes, "the job needs %d nodes with %s, and partition %s has %d", upTo, z.amount(lacks, s.Needs.Get(lacks)), z.partition.Name, fitting).
			WithHint("ask for less; `sinfo -N -o '%%N %%c %%m %%G'` lists what the nodes have")
	}
	return nil
}

func (z *sizing) tooLarge(s share, name, who string, has int64) error {
	phrase := noSuchNodes
	if name == "cpu" {
		phrase = tooManyCPUs
	} else if has == 0 && name != "disk" && !strings.HasPrefix(name, model.GPU) {
		phrase = invalidGres
	}
	return errs.E(errs.Invalid, phrase, "the job needs %s on a node, and %s %s", z.amount(name, s.Needs.Get(name)), who, z.amount(name, has)).
		WithHint("ask for less; `sinfo -N -o '%%N %%c %%m %%G'` lists what the nodes have")
}

func (z *sizing) amount(name string, n int64) string {
	switch name {
	case "cpu":
		return fmt.Sprint(n/z.unit, " CPUs")
	case "memory", "disk":
		return fmt.Sprint(n>>20, " MiB of ", name)
	}
	return fmt.Sprint(n, " ", name)
}

// widen gives the shares whole nodes, where the job asks for that: all CPUs and GPUs for --exclusive, all memory for --mem=0.
// It takes the size of the largest nodes of which there are enough, and prefers those that are ready.
func (z *sizing) widen(shares []share) {
	exclusive := z.spec.Exclusive || z.partition.Network == job.NodeNetwork
	if !exclusive && z.spec.Memory >= 0 {
		return
	}
	nodes := nodesIn(shares)
	rank := func(h runs.Host) (n int) {
		for _, good := range []bool{slices.Contains(z.spec.NodeNames, h.Name), shares[0].Needs.Lacking(h.Offers) == "", h.Ready} {
			if n *= 2; good {
				n++
			}
		}
		return n
	}
	hosts := slices.SortedStableFunc(slices.Values(z.hosts), func(a, b runs.Host) int {
		return cmp.Or(rank(b)-rank(a), cmp.Compare(b.Offers.MilliCPU, a.Offers.MilliCPU), cmp.Compare(b.Offers.Memory, a.Offers.Memory))
	})[:nodes]
	least := func(name string) int64 {
		return slices.MinFunc(hosts, func(a, b runs.Host) int { return cmp.Compare(a.Offers.Get(name), b.Offers.Get(name)) }).Offers.Get(name)
	}
	for i := range shares {
		s := &shares[i]
		if z.spec.Memory < 0 {
			s.Needs.Memory = least("memory")
		}
		if exclusive {
			s.CPUs = max(s.CPUs, int32(least("cpu")/z.unit))
			counts := map[string]int64{model.GPU: max(least(model.GPU), s.Needs.Get(model.GPU))}
			asked := s.Needs.Named.Map()
			delete(asked, model.GPU)
			maps.Copy(counts, asked)
			s.Needs.MilliCPU, s.Needs.Named = int64(s.CPUs)*z.unit, scheduler.NamedOf(counts)
		}
	}
}

func nodesIn(shares []share) (nodes int) {
	for _, s := range shares {
		nodes += int(s.Count)
	}
	return nodes
}

// eachShare calls fn with the share of each node of the job, in order.
func (r *record) eachShare(fn func(position int, s *share)) {
	position := 0
	for i := range r.Shares {
		for range r.Shares[i].Count {
			fn(position, &r.Shares[i])
			position++
		}
	}
}

// needs returns what one task of the job gets on all its nodes.
func (r *record) needs() (sum scheduler.Resources) {
	r.eachShare(func(_ int, s *share) { sum = sum.Plus(s.Needs) })
	return sum
}

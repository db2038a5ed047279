package slurm

import (
	"cmp"
	"fmt"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job/notation"
)

func yesOrNo(condition bool) string {
	if condition {
		return "YES"
	}
	return "NO"
}

// accessText formats who may use a partition. Like Slurm, it shows the denied names only if all others are allowed.
func accessText(kind string, allowed, denied []string) string {
	if len(allowed) == 0 && len(denied) > 0 {
		return "Deny" + kind + "=" + strings.Join(denied, ",")
	}
	return "Allow" + kind + "=" + cmp.Or(strings.Join(allowed, ","), "ALL")
}

func oversubscription(p *v1.Partition) string {
	if p.Rules.GetExclusive() {
		return "EXCLUSIVE"
	}
	return "NO"
}

// memoryRules formats a partition's default and maximum memory.
func memoryRules(p *v1.Partition) string {
	standard, maximum := fmt.Sprint("DefMemPerCPU=", p.MemoryPerCpu>>20), "MaxMemPerNode="+limitText(p.Rules.GetMaxMemoryPerNode()>>20, decimal)
	if bytes := p.Rules.GetMemoryPerNode(); bytes > 0 {
		standard = fmt.Sprint("DefMemPerNode=", bytes>>20)
	}
	if bytes := p.Rules.GetMaxMemoryPerCpu(); bytes > 0 {
		maximum = fmt.Sprint("MaxMemPerCPU=", bytes>>20)
	}
	return standard + " " + maximum
}

// jobDefaults returns a partition's defaults for jobs with GPUs, or "".
func jobDefaults(rules *v1.PartitionRules) string {
	var items []string
	if n := rules.GetCpusPerGpu(); n > 0 {
		items = append(items, fmt.Sprint("DefCpuPerGPU=", n))
	}
	if bytes := rules.GetMemoryPerGpu(); bytes > 0 {
		items = append(items, fmt.Sprint("DefMemPerGPU=", bytes>>20))
	}
	return strings.Join(items, ",")
}

func partitionRecord(x *v1.PartitionNodes) (r record) {
	part, class, rules := x.Partition, x.Partition.Class, x.Partition.Rules
	r.add("PartitionName=%s", part.Name)
	r.add("%s %s %s", accessText("Groups", rules.GetAllowGroups(), nil), accessText("Accounts", part.Herds, rules.GetDenyHerds()), accessText("Qos", rules.GetAllowQos(), rules.GetDenyQos()))
	r.add("AllocNodes=%s Default=%s QoS=%s", cmp.Or(notation.CompressHosts(rules.GetSubmitHosts()), "ALL"), yesOrNo(part.IsDefault), cmp.Or(rules.GetQos(), notAvailable))
	r.add("DefaultTime=%s DisableRootJobs=YES ExclusiveUser=NO GraceTime=%d Hidden=%s",
		strings.Replace(limitText(part.DefaultTimeSeconds, longDuration), "UNLIMITED", "NONE", 1), class.GetGraceSeconds(), yesOrNo(rules.GetHidden()))
	r.add("MaxNodes=%s MaxTime=%s MinNodes=%d LLN=NO MaxCPUsPerNode=UNLIMITED",
		limitText(int64(part.MaxNodes), decimal), limitText(part.MaxTimeSeconds, longDuration), rules.GetMinNodes())
	r.add("Nodes=%s", cmp.Or(nodeNames(x), null))
	r.add("PriorityJobFactor=%d PriorityTier=%d RootOnly=%s ReqResv=%s OverSubscribe=%s",
		class.GetPriority(), class.GetTier(), yesOrNo(rules.GetRootOnly()), yesOrNo(rules.GetRequiresReservation()), oversubscription(part))
	r.add("OverTimeLimit=NONE PreemptMode=%s", strings.ToUpper(cmp.Or(class.GetPreempt(), "off")))
	r.add("State=%s TotalCPUs=%d TotalNodes=%d SelectTypeParameters=NONE", strings.ToUpper(availability(x)), partitionTotal(x).Cpus, len(x.Nodes))
	r.add("JobDefaults=%s", cmp.Or(jobDefaults(rules), null))
	r.add("%s", memoryRules(part))
	r.add("TRES=%s", partitionTRES(x))
	return r
}

package job

import (
	"strconv"
	"strings"
)

// The node labels that hold what slurm.conf and gres.conf say about a node, apart from its features. Releases before
// state version 5 reject the colon, so no older label has one of these meanings.
const (
	nodeSettingPrefix = "slurm:"
	// WeightLabel orders the nodes for jobs, lowest first.
	WeightLabel = nodeSettingPrefix + "weight"
	// GPUTypeLabel replaces the type of all GPUs of a node.
	GPUTypeLabel = nodeSettingPrefix + "gpu"
)

// GPUTypeLabelAt returns the label that replaces the type of one GPU.
func GPUTypeLabelAt(number int) string { return GPUTypeLabel + ":" + strconv.Itoa(number) }

// GPUTypeLabelFor returns the label that replaces the type of the GPUs that a node has detected as the given type.
func GPUTypeLabelFor(detected string) string { return GPUTypeLabel + "-type:" + detected }

// IsNodeSetting reports whether a label has the prefix of WeightLabel and GPUTypeLabel.
func IsNodeSetting(label string) bool { return strings.HasPrefix(label, nodeSettingPrefix) }

// HerdOf returns the usual herd name for a Slurm account. Herd names contain only lower-case letters, digits and
// hyphens.
func HerdOf(account string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(account)), "-")
}

// MaxTasks is the maximum number of tasks of a job or a step.
const MaxTasks = 65536

// Unix IDs with a special meaning.
const (
	// FirstRegularID is the lowest uid or gid outside the system's range. A job that ran with the ID of a system
	// account could read that account's secrets.
	FirstRegularID = 1000
	// UsersGID is the group "users", which is often the primary group of all users.
	UsersGID = 100
	nobody   = 65534
)

// IsRegularID reports whether a uid or gid belongs to neither the system nor the user nobody.
func IsRegularID(id uint32) bool { return id >= FirstRegularID && id != nobody && id < 1<<31 }

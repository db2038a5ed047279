package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/units"
)

// This file has the flags for the groups of settings that a request may omit, such as a partition's rules. If no flag
// of a group is given, the cluster keeps the whole group.

// attachingValue is a flag's value that adds its group of settings to the record when it is set.
type attachingValue struct {
	pflag.Value
	attach func()
}

// Set implements pflag.Value.
func (v attachingValue) Set(text string) error {
	v.attach()
	return v.Value.Set(text)
}

// addGroupFlags adds the flags that define declares. Setting any of them calls attach.
func addGroupFlags(f *pflag.FlagSet, attach func(), define func(*pflag.FlagSet)) {
	group := pflag.NewFlagSet("", pflag.ContinueOnError)
	define(group)
	group.VisitAll(func(flag *pflag.Flag) {
		flag.Value = attachingValue{flag.Value, attach}
		if flag.DefValue == "[]" { // The help would no longer recognize this as an empty list.
			flag.DefValue = ""
		}
		f.AddFlag(flag)
	})
}

// sizeFlag adds a flag for a number of bytes.
func sizeFlag(f *pflag.FlagSet, bytes *int64, name, usage string) {
	f.Func(name, usage, func(text string) (err error) {
		if *bytes = 0; text != "0" {
			*bytes, err = parseSize("--"+name, text)
		}
		return err
	})
}

func addPartitionRuleFlags(f *pflag.FlagSet, p *v1.Partition) {
	r := &v1.PartitionRules{}
	addGroupFlags(f, func() { p.Rules = r }, func(f *pflag.FlagSet) {
		f.StringSliceVar(&r.AllowGroups, "allow-groups", nil, "Unix `GROUPS`, by name or gid, whose members can use the partition (default: all)")
		f.StringSliceVar(&r.DenyHerds, "deny-herds", nil, "`HERDS` that cannot use the partition")
		f.StringSliceVar(&r.AllowQos, "allow-qos", nil, "`QOS` with which jobs can use the partition (default: all)")
		f.StringSliceVar(&r.DenyQos, "deny-qos", nil, "`QOS` with which jobs cannot use the partition")
		f.Func("submit-hosts", "`NODES` from which jobs can be submitted, such as login[1-2] (default: all)", func(text string) (err error) {
			r.SubmitHosts, err = notation.ExpandHosts(text)
			return err
		})
		f.BoolVar(&r.RootOnly, "root-only", false, "reject the jobs of all users, as Slurm's RootOnly does")
		f.BoolVar(&r.RequiresReservation, "requires-reservation", false, "accept only jobs with a reservation")
		f.BoolVar(&r.Closed, "closed", false, "reject new jobs, and let those in the queue continue")
		f.BoolVar(&r.Hidden, "hidden", false, "list the partition only in sinfo --all")
		f.StringVar(&r.Qos, "qos", "", "`QOS` whose limits apply to all jobs of the partition")
		f.BoolVar(&r.Exclusive, "exclusive", false, "give every job whole nodes")
		f.Int32Var(&r.MinNodes, "min-nodes", 0, "minimum number of nodes per job")
		f.Int32Var(&r.CpusPerGpu, "cpus-per-gpu", 0, "CPUs per GPU for jobs that do not request CPUs")
		sizeFlag(f, &r.MemoryPerNode, "memory-per-node", "`SIZE` of the memory per node for jobs that do not request memory, instead of --memory-per-cpu")
		sizeFlag(f, &r.MemoryPerGpu, "memory-per-gpu", "`SIZE` of the memory per GPU for GPU jobs that do not request memory")
		sizeFlag(f, &r.MaxMemoryPerNode, "max-memory-per-node", "maximum `SIZE` of a job's memory on one node")
		sizeFlag(f, &r.MaxMemoryPerCpu, "max-memory-per-cpu", "maximum `SIZE` of the memory per CPU; a job that requests more gets more CPUs")
	})
}

func addAccountNameFlags(f *pflag.FlagSet, a *v1.JobAccount) {
	names := &v1.AccountNames{}
	addGroupFlags(f, func() { a.Names = names }, func(f *pflag.FlagSet) {
		f.StringVar(&names.Slurm, "slurm", "", "`NAME` of the account in the Slurm commands, such as chem_lab (default: the herd's name)")
		f.StringSliceVar(&names.Groups, "groups", nil, "Unix `GROUPS` whose members can submit jobs in the herd without being registered; '*' for all users")
	})
}

func addQOSRuleFlags(f *pflag.FlagSet, q *v1.QOS) {
	r := &v1.QOSRules{}
	addGroupFlags(f, func() { q.Rules = r }, func(f *pflag.FlagSet) {
		f.BoolVar(&r.OverridesPartition, "overrides-partition", false, "let the limits of this QOS replace those of a partition's QOS")
		f.Func("max-per-job", "maximum resource `AMOUNTS` for one job, such as cpu=64,gpu=4", func(text string) (err error) {
			amounts := map[string]string{}
			for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
				name, amount, _ := strings.Cut(item, "=")
				amounts[name] = amount
			}
			if r.MaxPerJob = nil; len(amounts) > 0 {
				r.MaxPerJob, err = parseResources("--max-per-job", amounts)
			}
			return err
		})
	})
}

func addUserAccessFlags(f *pflag.FlagSet, u *v1.User) {
	const usage = "restrict a herd to a partition or to other QOS, as `HERD[/PARTITION][=QOS,...]` (repeatable; '' removes all)"
	f.Func("associations", usage, func(text string) error {
		u.Access = cmp.Or(u.Access, &v1.UserAccess{})
		if text == "" {
			return nil
		}
		scope, qos, _ := strings.Cut(text, "=")
		a := &v1.Association{Qos: strings.FieldsFunc(qos, func(r rune) bool { return r == ',' })}
		a.Herd, a.Partition, _ = strings.Cut(scope, "/")
		u.Access.Associations = append(u.Access.Associations, a)
		return nil
	})
}

// addJobPolicyFlags adds the flags of a JobPolicy. The returned function copies those that were given to the settings.
func addJobPolicyFlags(f *pflag.FlagSet) func(*v1.SlurmSettings) (changed bool) {
	given := &v1.JobPolicy{}
	f.StringSliceVar(&given.NodeLimits, "node-limits", nil, "resource `LIMITS`, such as MEMLOCK,STACK, that jobs take from their nodes instead of the submitting shell")
	f.BoolVar(&given.KillOnBadExit, "kill-on-bad-exit", false, "end a step when one of its tasks fails, unless it has --kill-on-bad-exit=0")
	f.BoolVar(&given.NoRequeue, "no-requeue", false, "requeue only jobs that have --requeue")
	f.BoolVar(&given.PrivateJobs, "private-jobs", false, "let users see only their own jobs")
	f.BoolVar(&given.PrivateUsage, "private-usage", false, "let users see only their own fair share and budgets")
	return func(s *v1.SlurmSettings) (changed bool) {
		fields := given.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			field := fields.Get(i)
			if !f.Changed(strings.ReplaceAll(string(field.Name()), "_", "-")) {
				continue
			}
			s.Jobs, changed = cmp.Or(s.Jobs, &v1.JobPolicy{}), true
			if s.Jobs.ProtoReflect().Clear(field); given.ProtoReflect().Has(field) {
				s.Jobs.ProtoReflect().Set(field, given.ProtoReflect().Get(field))
			}
		}
		return changed
	}
}

// settingsText lists the fields of a group of settings that are set, by the names of their flags.
func settingsText(m proto.Message) string {
	var parts []string
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if field := fields.Get(i); m.ProtoReflect().Has(field) {
			parts = append(parts, strings.ReplaceAll(string(field.Name()), "_", "-")+valueText(field, m.ProtoReflect().Get(field)))
		}
	}
	return cmp.Or(strings.Join(parts, " "), "-")
}

func valueText(field protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch {
	case field.IsList():
		items := make([]string, v.List().Len())
		for i := range items {
			items[i] = v.List().Get(i).String()
		}
		return "=" + strings.Join(items, ",")
	case field.Kind() == protoreflect.BoolKind:
		return ""
	case strings.Contains(string(field.Name()), "memory"):
		return "=" + units.Size(v.Int())
	}
	return fmt.Sprint("=", v)
}

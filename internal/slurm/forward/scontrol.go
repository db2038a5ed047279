package forward

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// abbreviates reports whether a word of scontrol stands for one of the names. As in Slurm, a prefix is enough.
func abbreviates(word string, names ...string) bool {
	return word != "" && slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, strings.ToLower(word)) })
}

// isLocalVerb reports whether scontrol's command needs no cluster, or is one that only Runink has.
func isLocalVerb(words []cmdline.Word) bool {
	if len(words) == 0 {
		return false
	}
	if abbreviates(words[0].Value, "show") && len(words) > 1 {
		entity, _, _ := strings.Cut(words[1].Value, "=")
		return abbreviates(entity, "hostnames", "hostlistsorted")
	}
	return abbreviates(words[0].Value, "version") || strings.EqualFold(words[0].Value, "explain")
}

// routeScontrol sends a command to the system that has its jobs, nodes or partition. Slurm gets all other commands.
func (v *Invocation) routeScontrol(ctx context.Context) (route, error) {
	words := v.positional()
	if len(words) == 0 {
		return v.toSlurmByDefault(), nil
	}
	verb, words := strings.ToLower(words[0].Value), words[1:]
	switch {
	case abbreviates(verb, "hold", "uhold", "release", "requeuehold", "resume", "top", "wait_job", "suspend") && !abbreviates(verb, "show"):
		return v.routeJobs(words), nil
	case abbreviates(verb, "notify", "listpids") && len(words) > 0:
		return v.routeByJob(words[0].Value), nil
	case abbreviates(verb, "write") && len(words) > 1 && abbreviates(words[0].Value, "batch_script"):
		return v.routeByJob(words[1].Value), nil
	case abbreviates(verb, "reboot_nodes", "cancel_reboot") && len(words) > 0:
		isOption := func(w cmdline.Word) bool { return strings.Contains(w.Value, "=") || strings.EqualFold(w.Value, "ASAP") }
		if nodes := slices.DeleteFunc(words, isOption); len(nodes) > 0 {
			return v.routeNodes(ctx, nodes[0])
		}
	case abbreviates(verb, "show") && len(words) > 0:
		return v.routeShow(ctx, words)
	case abbreviates(verb, "ping") && len(v.settings.OwnPartitions) > 0:
		return v.toEither(), nil
	case abbreviates(verb, "update", "create", "delete"):
		return v.routeChange(ctx, abbreviates(verb, "create"), words)
	}
	return v.toSlurmByDefault(), nil
}

// cutKey returns the key of a word such as JobId=12, and the word with only its value.
func cutKey(w cmdline.Word) (key string, value cmdline.Word) {
	key, text, found := strings.Cut(w.Value, "=")
	if !found {
		return "", w
	}
	w.Value = text
	return key, w
}

// routeJobs handles arguments of the forms ID, JobId=ID and JobName=NAME.
func (v *Invocation) routeJobs(words []cmdline.Word) route {
	var lists []list
	for _, w := range words {
		switch key, value := cutKey(w); {
		case key == "" || abbreviates(key, "jobid"):
			lists = append(lists, listOf(value))
		case abbreviates(key, "jobname", "name"):
			return v.toEither()
		}
	}
	if !slices.ContainsFunc(lists, func(l list) bool { return startsWithID(l.word.Value) }) { // a bare job name
		return v.toEither()
	}
	return v.splitJobs(lists)
}

func (v *Invocation) toEither() route {
	r := v.toBoth()
	r.either = true
	return r
}

// entityAndName splits the forms "job 12" and "job=12". The name is empty if there is none.
func entityAndName(words []cmdline.Word) (entity string, name cmdline.Word) {
	if entity, name = cutKey(words[0]); entity != "" {
		return entity, name
	}
	if len(words) > 1 {
		return words[0].Value, words[1]
	}
	return words[0].Value, cmdline.Word{}
}

func (v *Invocation) routeShow(ctx context.Context, words []cmdline.Word) (route, error) {
	switch entity, name := entityAndName(words); {
	case abbreviates(entity, "jobs", "jobid", "steps", "stepid"):
		return v.splitJobs([]list{listOf(name)}), nil
	case abbreviates(entity, "partitions", "partitionname"):
		return v.split([]list{listOf(name)}, v.isOwnPartition), nil
	case abbreviates(entity, "nodes", "nodename"):
		return v.routeNodes(ctx, name)
	case !abbreviates(entity, "reservations", "reservationname", "licenses"):
		return v.toSlurmByDefault(), nil
	case name.Value == "":
		return v.toBoth(), nil
	}
	return v.toEither(), nil
}

// routeChange handles the KEY=VALUE arguments of update, create and delete.
func (v *Invocation) routeChange(ctx context.Context, creates bool, words []cmdline.Word) (route, error) {
	find := func(keys ...string) (cmdline.Word, bool) {
		for at, w := range words {
			if key, value := cutKey(w); abbreviates(key, keys...) {
				return value, true
			} else if key == "" && at == 0 && len(words) > 1 && abbreviates(w.Value, keys...) && !strings.Contains(words[1].Value, "=") {
				return words[1], true
			}
		}
		return cmdline.Word{}, false
	}
	partition, hasPartition := find("partitionname")
	nodes, hasNodes := find("nodename", "nodes")
	isReservation := slices.ContainsFunc(words, func(w cmdline.Word) bool {
		key, _, _ := strings.Cut(w.Value, "=")
		return len(key) >= len("res") && abbreviates(key, "reservationname")
	})
	if jobs, ok := find("jobid", "stepid"); ok {
		dependency, _ := find("dependency")
		r := v.splitJobs([]list{listOf(jobs)})
		return r, v.checkJobUpdate(r, partition.Value, dependency.Value)
	}
	if _, ok := find("jobname"); ok {
		return v.toEither(), nil
	}
	isDefault, _ := find("default")
	switch {
	case hasPartition && !creates && !isReservation && abbreviates(isDefault.Value, "yes"):
		return v.routeNewDefault(partition.Value), nil
	case hasPartition && !(isReservation && hasNodes && !strings.EqualFold(nodes.Value, "all")):
		return v.split([]list{listOf(partition)}, v.isOwnPartition), nil
	case hasNodes:
		r, err := v.routeNodes(ctx, nodes)
		if strings.EqualFold(nodes.Value, "all") {
			r.slurm, err = v.onlySlurmsNodes(ctx, nodes)
		}
		r.isOneChange = true
		return r, err
	case isReservation && !creates:
		return v.toEither(), nil
	case isReservation && v.settings.OwnsDefaultPartition:
		return v.toRunink(), nil
	}
	return v.toSlurm(), nil
}

// routeNewDefault handles an update that makes a partition the default. The other system learns that too, if it has a
// copy of the partition, because it would otherwise keep a default of its own.
func (v *Invocation) routeNewDefault(name string) route {
	r := route{runink: v.Args, slurm: v.Args, either: true, isOneChange: true}
	other := []string{"update", "PartitionName=" + name, "Default=YES"}
	if v.isOwnPartition(name) {
		r.slurm = other
		return r
	}
	r.runink, r.either = other, !v.settings.OwnsDefaultPartition
	return r
}

// checkJobUpdate rejects an update that would move a job to the other system, or make it depend on that system.
func (v *Invocation) checkJobUpdate(r route, partitions, dependencies string) error {
	for own, args := range map[bool][]string{true: r.runink, false: r.slurm} {
		if args == nil {
			continue
		}
		for _, name := range notation.SplitList(partitions) {
			if v.isOwnPartition(name) != own {
				return cmdline.Invalid("Invalid partition name specified: a job of %s cannot move to partition %s, which is not one of %s's", systemName(own), name, systemName(own)).
					WithHint("cancel the job, and submit it again")
			}
		}
		if err := checkDependencies(dependencies, own); err != nil {
			return err
		}
	}
	return nil
}

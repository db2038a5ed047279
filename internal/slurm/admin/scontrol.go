package admin

import (
	"context"
	"errors"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/configedit"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
)

func (c *Command) scontrol(ctx context.Context, args []string) error {
	verb, args := args[0], args[1:]
	switch {
	case abbreviates(verb, "reboot_nodes"):
		return c.reboot(ctx, args)
	case abbreviates(verb, "cancel_reboot"):
		return c.cancelReboot(ctx, args)
	}
	isUpdate, isCreate := abbreviates(verb, "update"), abbreviates(verb, "create")
	if name, rest, ok := cutEntity(args, "ReservationName"); ok {
		if isUpdate || isCreate {
			return c.putReservation(ctx, name, rest, isCreate)
		}
		return c.deleteReservation(ctx, name, rest)
	}
	if name, rest, ok := cutEntity(args, "PartitionName"); ok && isUpdate {
		return c.updatePartition(ctx, name, rest)
	}
	if nodes, rest, ok := cutEntity(args, "NodeName"); ok && isUpdate {
		return c.updateNodes(ctx, nodes, rest)
	}
	return cmdline.Unsupported("this form of scontrol " + verb).WithHint("create and delete work for reservations; use `runink partition` and `runink node` for the rest")
}

// cutEntity finds the argument that names what is changed: KEY=NAME, or KEY NAME at the start. The name may be absent.
func cutEntity(args []string, key string) (name string, rest []string, found bool) {
	const shortest = 3
	for at, arg := range args {
		a, hasValue := parseAssignment(arg)
		switch {
		case len(a.key) < shortest || !abbreviates(a.key, key):
		case hasValue:
			return a.value, slices.Delete(slices.Clone(args), at, at+1), true
		case at == 0 && len(args) > 1 && !strings.Contains(args[1], "="):
			return args[1], args[2:], true
		case at == 0:
			name, rest, found = cutEntity(args[1:], key)
			if !found {
				return "", args[1:], true
			}
			return name, rest, true
		}
	}
	return "", nil, false
}

func noChanges() error { return cmdline.Invalid("No changes specified") }

func (c *Command) updatePartition(ctx context.Context, name string, args []string) error {
	if len(args) == 0 {
		return noChanges()
	}
	_, err := configedit.Edit(ctx, c.api, []string{"site.partitions", "site.accounts"}, func(config *v1.Configuration) error {
		p := named(config.Site.Partitions, name)
		if p == nil {
			return errs.E(errs.NotFound, "", "Invalid partition name specified: %.80q", name).WithHint("list the partitions with sinfo")
		}
		if err := partitionSetters(config.Site, p).apply(args); err != nil {
			return err
		}
		for _, other := range config.Site.Partitions {
			if p.IsDefault && other != p {
				other.IsDefault = false
			}
		}
		return nil
	})
	return err
}

func partitionSetters(s *v1.Site, p *v1.Partition) setters {
	class, rules := ensure(&p.Class), ensure(&p.Rules)
	return setters{
		"State":             func(a assignment) error { return setPartitionState(p, a.value) },
		"Default":           parsed(&p.IsDefault, parseYesNo),
		"MaxTime":           parsed(&p.MaxTimeSeconds, cmdline.ParseLimit),
		"DefaultTime":       parsed(&p.DefaultTimeSeconds, cmdline.ParseLimit),
		"MaxNodes":          parsed(&p.MaxNodes, parseMaximum[int32]),
		"MinNodes":          parsed(&rules.MinNodes, parseNumber[int32]),
		"DefMemPerCPU":      parsed(&p.MemoryPerCpu, cmdline.ParseMemory),
		"DefMemPerNode":     parsed(&rules.MemoryPerNode, cmdline.ParseMemory),
		"MaxMemPerCPU":      parsed(&rules.MaxMemoryPerCpu, cmdline.ParseMemory),
		"MaxMemPerNode":     parsed(&rules.MaxMemoryPerNode, cmdline.ParseMemory),
		"PriorityTier":      parsed(&class.Tier, parseNumber[int64]),
		"PriorityJobFactor": parsed(&class.Priority, parseNumber[int64]),
		"PreemptMode":       parsed(&class.Preempt, parsePreemptMode),
		"GraceTime":         parsed(&class.GraceSeconds, parseNumber[int64]),
		"AllowAccounts+":    allowList(&p.Herds, herdNamer(s)),
		"DenyAccounts+":     list(&rules.DenyHerds, herdNamer(s)),
		"AllowGroups+":      allowList(&rules.AllowGroups, unchanged),
		"AllowQos+":         allowList(&rules.AllowQos, strings.ToLower),
		"DenyQos+":          list(&rules.DenyQos, strings.ToLower),
		"QOS":               text(&rules.Qos),
		"Hidden":            parsed(&rules.Hidden, parseYesNo),
		"RootOnly":          parsed(&rules.RootOnly, parseYesNo),
		"ReqResv":           parsed(&rules.RequiresReservation, parseYesNo),
	}
}

func setPartitionState(p *v1.Partition, state string) error {
	switch strings.ToUpper(state) {
	case "UP":
		p.Down, p.Rules.Closed = false, false
	case "DOWN":
		p.Down, p.Rules.Closed = true, false
	case "DRAIN":
		p.Down, p.Rules.Closed = false, true
	case "INACTIVE":
		p.Down, p.Rules.Closed = true, true
	default:
		return errors.New("expected UP, DOWN, DRAIN or INACTIVE")
	}
	return nil
}

package slurm

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/topology"
)

func (p *process) showReservations(ctx context.Context, o *options, name string) error {
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	matching := slices.DeleteFunc(site.Reservations, func(x *v1.Reservation) bool { return name != "" && x.Name != name })
	if name != "" && len(matching) == 0 {
		return cmdline.Invalid("Reservation %s not found", name).WithHint("run `scontrol show reservations` to list the reservations")
	} else if len(matching) == 0 {
		fmt.Fprintln(p.Stdout, "No reservations in the system")
	}
	formatUnix := func(seconds int64) string { return p.timeText(&timestamppb.Timestamp{Seconds: seconds}, "") }
	for _, x := range matching {
		state, flags := p.reservationState(x), "SPEC_NODES"
		if x.Maintenance {
			flags = "MAINT," + flags
		}
		var r record
		r.add("ReservationName=%s StartTime=%s EndTime=%s Duration=%s", x.Name, formatUnix(x.Start), formatUnix(x.End), longDuration(x.End-x.Start))
		r.add("Nodes=%s NodeCnt=%d Flags=%s", notation.CompressHosts(x.Nodes), len(x.Nodes), flags)
		r.add("Users=%s Accounts=%s State=%s", cmp.Or(strings.Join(x.Users, ","), null), cmp.Or(strings.Join(x.Herds, ","), null), state)
		p.printRecord(o, r)
	}
	return nil
}

func (p *process) reservationState(x *v1.Reservation) string {
	if x.Start <= p.Now.Unix() {
		return "ACTIVE"
	}
	return "INACTIVE"
}

// printReservations implements sinfo --reservation.
func (p *process) printReservations(o *options, all []*v1.Reservation) {
	const format = "%-*s  %8s  %19s  %19s  %11s  %s\n"
	width := len("RESV_NAME")
	for _, x := range all {
		width = max(width, len(x.Name))
	}
	if len(all) == 0 {
		fmt.Fprint(p.Stdout, p.release().noReservations)
	} else if !o.Has("noheader") {
		fmt.Fprintf(p.Stdout, format, width, "RESV_NAME", "STATE", "START_TIME", "END_TIME", "DURATION", "NODELIST")
	}
	for _, x := range all {
		start, end := p.timeText(&timestamppb.Timestamp{Seconds: x.Start}, ""), p.timeText(&timestamppb.Timestamp{Seconds: x.End}, "")
		fmt.Fprintf(p.Stdout, format, width, x.Name, p.reservationState(x), start, end, longDuration(x.End-x.Start), notation.CompressHosts(x.Nodes))
	}
}

func (p *process) showLicences(ctx context.Context, o *options, name string) error {
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	if len(site.Licences) == 0 {
		fmt.Fprintln(p.Stdout, "No licenses configured in Slurm.")
	}
	for _, l := range site.Licences {
		switch used, format := site.LicencesUsed[l.Name], p.release().licenceFormat; {
		case name != "" && l.Name != name:
		case format != "" && !o.Has("oneliner"):
			fmt.Fprintf(p.Stdout, format, l.Name, l.Count, used, max(0, l.Count-used))
		default:
			var r record
			r.add("LicenseName=%s", l.Name)
			r.add("Total=%d Used=%d Free=%d Reserved=0 Remote=no", l.Count, used, max(0, l.Count-used))
			p.printRecord(o, r)
		}
	}
	return nil
}

// networkSwitch is a switch with the names of all nodes below it, and of the switches directly below it.
type networkSwitch struct{ nodes, children []string }

func switchesByLevel(site *v1.ListPartitionsResponse) (levels [topology.Levels]map[string]networkSwitch) {
	for level := range levels {
		levels[level] = map[string]networkSwitch{}
	}
	for _, partition := range site.Partitions {
		for _, n := range partition.Nodes {
			var below []string
			for level, name := range topology.PathOf(n.Labels) {
				if s := levels[level][name]; name != "" {
					levels[level][name] = networkSwitch{append(s.nodes, n.Name), append(s.children, below...)}
					below = []string{name}
				}
			}
		}
	}
	return levels
}

// showTopology prints all switches, the named switch, or the switches above the named node.
func (p *process) showTopology(ctx context.Context, wanted string) error {
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	list := func(names []string) string {
		slices.SortFunc(names, compareNatural)
		return notation.CompressHosts(slices.Compact(names))
	}
	found := false
	for level, switches := range switchesByLevel(site) {
		for _, name := range slices.SortedFunc(maps.Keys(switches), compareNatural) {
			s := switches[name]
			if wanted != "" && wanted != name && !slices.Contains(s.nodes, wanted) {
				continue
			}
			var r record
			r.add("SwitchName=%s Level=%d LinkSpeed=1 Nodes=%s", name, level, list(s.nodes))
			r.addIfSet("Switches", list(s.children))
			fmt.Fprintln(p.Stdout, strings.Join(r, " "))
			found = true
		}
	}
	if wanted != "" && !found {
		return cmdline.Invalid("Topology information contains no switch or node named %s", wanted).WithHint("run `scontrol show topology` to list the switches")
	} else if !found {
		p.Notice("No topology information available")
	}
	return nil
}

// explain prints why a job is pending. Slurm has no such command.
func (p *process) explain(ctx context.Context, args []string) error {
	refs, err := parseReferences(strings.Join(args, ","))
	if err == nil && len(refs) != 1 {
		err = cmdline.Invalid("explain requires exactly one job ID")
	}
	if err != nil {
		return err
	}
	return p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		req := &v1.ExplainJobRequest{Id: refs[0].id}
		if indexes := refs[0].indexes; len(indexes) > 0 {
			req.Index = new(int32(indexes[0].First))
		}
		e, err := c.Explain(ctx, req)
		if err == nil {
			PrintExplanation(p.Stdout, e, p.Now)
		}
		return err
	})
}

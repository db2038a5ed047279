package jobs

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// hostCache caches the node list, so that a burst of submissions does not read all nodes once per job.
type hostCache struct {
	mu     sync.Mutex
	hosts  []runs.Host
	readAt time.Time
}

func (c *hostCache) get(v barn.View, maxAge time.Duration) (hosts []runs.Host, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) >= maxAge {
		if hosts, err = runs.Hosts(v); err != nil {
			return nil, err
		}
		c.hosts, c.readAt = hosts, time.Now()
	}
	return c.hosts, nil
}

// sizeForPartition computes the resources of each task of a job in a single partition. It rejects a request that the
// partition, QOS, reservation or herd could never satisfy.
func (s *server) sizeForPartition(view *siteView, r *record) error {
	spec, v := r.Spec, view.View
	p, partitionErr := partitionOf(view, spec)
	herd, err := view.herd(spec.Herd)
	err = cmp.Or(partitionErr, err)
	if err != nil {
		return err
	}
	qos, accessErr := r.checkAccess(view, p, herd.account)
	reservation, reservationErr := reservationOf(v, r)
	inheritsLimit := spec.TimeLimitSeconds == 0 && p.DefaultTimeSeconds == 0
	if err := cmp.Or(accessErr, reservationErr, applyTimeLimit(spec, p, qos.limitingTime()), checkResourceNames(spec)); err != nil {
		return err
	}
	if inheritsLimit {
		r.InheritedLimit = spec.TimeLimitSeconds
	}
	spec.Qos, r.PartitionQOS = qos.own.GetName(), qos.partition.GetName()
	applySwitchWait(spec)
	if err := r.chooseNodes(v, p, herd.mounts); err != nil {
		return err
	}
	for _, name := range spec.ExcludedNodes {
		r.Labels = append(r.Labels, "!"+model.LabelNode+"="+name)
	}
	candidates, err := candidateNodes(v, spec)
	if err != nil {
		return err
	}
	if candidates != nil {
		r.Labels = append(r.Labels, anyNodeOf(candidates))
	}
	// The cached node list may be stale, so retry with a fresh list before rejecting the job.
	for _, maxAge := range []time.Duration{time.Second, 0} {
		var hosts []runs.Host
		if hosts, err = s.hosts.get(v, maxAge); err != nil {
			return err
		}
		if err = r.divideAmongNodes(p, reservation, hosts, candidates); err == nil {
			return cmp.Or(r.checkTaskCount(view), r.checkLimits(herd, qos), s.checkFilters(v, r))
		}
	}
	return err
}

// chooseNodes sets the job's system (root file system) and the labels that a node needs to run the job.
func (r *record) chooseNodes(v barn.View, p *v1.Partition, mounts []*v1.Mount) error {
	if p.Arch != arch.ARM64 && slices.Contains(r.Spec.Labels, model.LabelARM64) {
		return errs.E(errs.Invalid, "", "partition %s has no arm64 nodes", p.Name).WithHint("choose a partition with arm64 nodes")
	}
	if subnetOf(r.Spec.Labels) != "" {
		return errs.E(errs.Invalid, invalidFeature, "a constraint cannot select a subnet").WithHint("choose a partition with that subnet")
	}
	r.System, r.Labels = p.System, append(site.NodeLabels(p), r.Spec.Labels...)
	if p.Subnet != "" {
		r.Labels = append(r.Labels, scheduler.SubnetSelector+p.Subnet)
	}
	if p.System == "" {
		return nil
	}
	s, err := site.System(v, p.System)
	if s.GetCurrent().GetHooks() || s.GetNext().GetHooks() {
		r.Labels = append(r.Labels, feature.NodeHooks)
	}
	// Only a systemd host has local directories to share with jobs.
	if slices.ContainsFunc(mounts, func(m *v1.Mount) bool { return m.Nfs == "" && m.Type == "" }) {
		r.Labels = append(r.Labels, feature.NodeJobs)
	}
	return err
}

// subnetOf returns the subnet by which a job's labels select its nodes, or "".
func subnetOf(labels []string) string {
	for _, label := range labels {
		if subnet, ok := strings.CutPrefix(label, scheduler.SubnetSelector); ok {
			return subnet
		}
	}
	return ""
}

func (r *record) divideAmongNodes(p *v1.Partition, reservation *v1.Reservation, all []runs.Host, candidates []string) (err error) {
	z := sizer{spec: withPartitionDefaults(r.Spec, p), partition: p, milliPerCPU: milliPerCPU(p, all)}
	if candidates != nil { // A label selects them.
		z.spec = proto.CloneOf(z.spec)
		z.spec.Nodes, z.spec.NodeNames = job.MinNodes(r.Spec), nil
	}
	if err := cmp.Or(z.checkMemory(), z.checkMinNodes()); err != nil {
		return err
	}
	labels := model.OnOneArch(r.Labels)
	for _, h := range all {
		missing := func(label string) bool { return !scheduler.HasLabel(h.Labels, label) }
		if !slices.ContainsFunc(labels, missing) && (reservation == nil || slices.Contains(reservation.Nodes, h.Name)) {
			z.hosts = append(z.hosts, h)
		}
	}
	if len(z.hosts) == 0 {
		inSubnet := func(h runs.Host) bool { return scheduler.HasLabel(h.Labels, scheduler.SubnetSelector+p.Subnet) }
		if p.Subnet != "" && !slices.ContainsFunc(all, inSubnet) {
			return errs.E(errs.Invalid, "", "no node has an address in %s, the subnet of partition %s", p.Subnet, p.Name).
				WithHint("ask an operator to compare the subnet with the addresses in `runink node list`")
		}
		if slices.ContainsFunc(all, func(h runs.Host) bool { return r.onlyExcludes(h, labels) }) {
			return errs.E(errs.Invalid, noSuchNodes, "the job needs %d nodes, but excludes all suitable nodes of partition %s", max(1, r.Spec.Nodes), p.Name).
				WithHint("exclude fewer nodes, or change the constraint")
		}
		where := ""
		if reservation != nil {
			where = " of reservation " + reservation.Name
		}
		hint := "run `sinfo -N -l` to list the nodes"
		if slices.Contains(r.Labels, feature.NodeJobs) {
			hint += "; a node that boots the image needs a partition with --system, and --nfs or --type for each mount of the account"
		}
		if p.Arch != arch.ARM64 && slices.ContainsFunc(all, func(h runs.Host) bool { return scheduler.HasLabel(h.Labels, model.LabelARM64) }) {
			hint += "; arm64 nodes need a partition with --arch arm64"
		}
		problem := invalidFeature
		if len(r.Spec.Labels) == 0 {
			problem = noSuchNodes
		}
		return errs.E(errs.Invalid, problem, "no node%s has the labels %s", where, strings.Join(r.Labels, ", ")).WithHint("%s", hint)
	}
	r.Labels = z.selectGPUsByName(r.Labels)
	z.limitMemory()
	for i, name := range r.Spec.NodeNames {
		if !slices.ContainsFunc(z.hosts, func(h runs.Host) bool { return h.Name == name }) || slices.Index(r.Spec.NodeNames, name) < i {
			return errs.E(errs.Invalid, invalidNodeName, "cannot use node %.80q: it is listed twice, or is not an eligible node of partition %s", name, p.Name).
				WithHint("run `sinfo -N -l` to list the nodes")
		}
	}
	termsPerNode := len(r.Labels) + len(candidates)
	r.Division = z.division(maxLabels / termsPerNode)
	if r.Division == nil {
		r.Division = z.gathering(maxLabels / termsPerNode)
	}
	z.limitTasksByMemory(r.Division)
	if r.Shares, err = z.shares(r.Division); err != nil {
		return err
	}
	if nodes := nodesIn(r.Shares); nodes*termsPerNode > maxLabels {
		return errs.E(errs.Invalid, "", "a job on %d nodes may exclude at most %d nodes, or choose among as many", nodes, maxLabels/nodes-2-len(r.Spec.Labels)).WithHint("select the nodes with --constraint")
	}
	z.expandToWholeNodes(r.Shares)
	r.WholeNodes = p.Network == job.NodeNetwork
	r.CPUs, r.Memory = 0, r.Shares[0].Needs.Memory
	r.eachShare(func(_ int, s *share) { r.CPUs += s.CPUs })
	if d := r.Division; d != nil && !d.GathersGPUs() && int64(d.Tasks)*d.PerTask.MilliCPU != int64(r.CPUs)*z.milliPerCPU {
		r.Division = nil // With --cpus-per-gpu, an even layout that splits a block can have more CPUs.
	}
	return nil
}

// onlyExcludes reports whether --exclude is the only reason why a host lacks some of the labels.
func (r *record) onlyExcludes(h runs.Host, labels []string) bool {
	return slices.Contains(r.Spec.ExcludedNodes, h.Name) && !slices.ContainsFunc(labels, func(label string) bool {
		return label != "!"+model.LabelNode+"="+h.Name && !scheduler.HasLabel(h.Labels, label)
	})
}

func (r *record) checkLimits(herd *herdRules, qos jobQOS) error {
	needs, licences := r.needs(), herd.licences
	if name := needs.FirstLicenceShortfall(scheduler.Resources{Named: licences}); name != "" {
		return errs.E(errs.Invalid, invalidLicence, "the job needs %d of %s, but the cluster has %d", needs.Get(name), name, licences.Get(name)).
			WithHint("run `scontrol show licenses` to list the licences")
	}
	if name := needs.FirstOverLimit(herd.maxResources); name != "" {
		return errs.E(errs.Exhausted, overLimit, "the job needs more %s than the entire quota of account %s", name, r.Spec.Herd).
			WithHint("request less, or ask an operator to raise the quota with `runink herd put %s`", r.Spec.Herd)
	}
	needs.MilliCPU = 1000 * int64(r.CPUs)
	return errs.Wrap(overLimit, qos.checkLimits(needs))
}

// partitionOf returns the partition that spec names, or the default partition, and stores its name in spec.
func partitionOf(v *siteView, spec *v1.JobSpec) (*v1.Partition, error) {
	all, err := v.partitions()
	if err != nil {
		return nil, err
	}
	index := slices.IndexFunc(all, func(p *v1.Partition) bool { return p.Name == spec.Partition || spec.Partition == "" && p.IsDefault })
	switch {
	case index < 0 && spec.Partition == "":
		return nil, errs.E(errs.Invalid, "", "there is no default partition").WithHint("specify a partition that `sinfo` lists, or ask an operator to add one with `runink partition put`")
	case index < 0:
		return nil, errs.E(errs.Invalid, invalidPartition, "partition %q not found", spec.Partition).WithHint("run `sinfo` to list the partitions")
	}
	spec.Partition = all[index].Name
	return all[index], nil
}

// reservationOf returns the reservation that the job requests, or nil if it requests none.
func reservationOf(v barn.View, r *record) (*v1.Reservation, error) {
	if r.Spec.Reservation == "" {
		return nil, nil
	}
	all, err := site.Reservations(v, time.Now())
	index := slices.IndexFunc(all, func(x *v1.Reservation) bool { return x.Name == r.Spec.Reservation })
	switch {
	case err != nil:
		return nil, err
	case index < 0:
		return nil, errs.E(errs.Invalid, invalidReservation, "reservation %.80q does not exist or has ended", r.Spec.Reservation).WithHint("run `scontrol show reservations` to list the reservations")
	case !slices.Contains(all[index].Users, r.User) && !slices.Contains(all[index].Herds, r.Spec.Herd):
		return nil, errs.E(errs.Denied, accessDenied, "reservation %s is not available to user %s or account %s", all[index].Name, r.User, r.Spec.Herd).WithHint("ask an operator for access")
	}
	return all[index], nil
}

// applyTimeLimit sets the default time limit on a job that has none, and rejects a limit above the maximum of the
// partition or QOS.
func applyTimeLimit(spec *v1.JobSpec, p *v1.Partition, qos *v1.QOS) error {
	maxSeconds, source, phrase := p.MaxTimeSeconds, "partition "+p.Name, invalidTimeLimit
	if limit := qos.GetMaxTimeSeconds(); limit > 0 && (maxSeconds == 0 || limit < maxSeconds) {
		maxSeconds, source, phrase = limit, "QOS "+qos.Name, overLimit
	}
	// With a default but no maximum, the value stays: 0 would become the default whenever the job is resized.
	if spec.TimeLimitSeconds == plain.Unlimited && (maxSeconds > 0 || p.DefaultTimeSeconds == 0) {
		spec.TimeLimitSeconds = maxSeconds
	}
	if maxSeconds > 0 && spec.TimeLimitSeconds > maxSeconds {
		return errs.E(errs.Invalid, phrase, "%s allows at most %s", source, time.Duration(maxSeconds)*time.Second).WithHint("lower --time, or choose another partition or QOS")
	}
	spec.TimeLimitSeconds = cmp.Or(spec.TimeLimitSeconds, p.DefaultTimeSeconds, maxSeconds)
	if maxSeconds > 0 {
		spec.TimeLimitSeconds = min(spec.TimeLimitSeconds, maxSeconds)
	}
	return nil
}

// defaultSwitchWait is Slurm's default for max_switch_wait, in seconds.
const defaultSwitchWait = 300

// applySwitchWait sets the default wait for switches.
func applySwitchWait(spec *v1.JobSpec) {
	if spec.Switches == 0 {
		spec.SwitchWaitSeconds = 0
	} else {
		spec.SwitchWaitSeconds = cmp.Or(spec.SwitchWaitSeconds, defaultSwitchWait)
	}
}

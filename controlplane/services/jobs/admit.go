package jobs

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// hostCache spares a burst of submissions from reading all nodes for each job.
type hostCache struct {
	mu    sync.Mutex
	hosts []runs.Host
	read  time.Time
}

func (c *hostCache) get(v barn.View, maxAge time.Duration) (hosts []runs.Host, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.read) >= maxAge {
		if hosts, err = runs.Hosts(v); err != nil {
			return nil, err
		}
		c.hosts, c.read = hosts, time.Now()
	}
	return c.hosts, nil
}

// sizeInOne decides what each task of a job gets, and refuses more than its partition, QOS, reservation or herd could ever give.
func (s *server) sizeInOne(view *siteView, r *record) error {
	spec, v := r.Spec, view.View
	p, partitionErr := partitionOf(view, spec)
	herd, err := view.herd(spec.Herd)
	err = cmp.Or(partitionErr, err)
	if err != nil {
		return err
	}
	qos, qosErr := site.QOSOfAccount(v, herd.account, spec.Herd, spec.Qos)
	reservation, reservationErr := reservationOf(v, r)
	if err := cmp.Or(errs.Wrap(invalidQOS, qosErr), reservationErr, limitTime(spec, p, qos), checkResourceNames(spec)); err != nil {
		return err
	}
	spec.Qos = qos.GetName()
	if err := r.chooseNodes(v, p, herd.mounts); err != nil {
		return err
	}
	for _, name := range spec.ExcludedNodes {
		r.Labels = append(r.Labels, "!"+model.LabelNode+"="+name)
	}
	// A job is refused only by what the nodes are at present.
	for _, maxAge := range []time.Duration{time.Second, 0} {
		var hosts []runs.Host
		if hosts, err = s.hosts.get(v, maxAge); err != nil {
			return err
		}
		if err = r.divide(p, reservation, hosts); err == nil {
			return r.checkLimits(herd, qos)
		}
	}
	return err
}

// chooseNodes gives a job its system, and the labels of the nodes that can run it.
func (r *record) chooseNodes(v barn.View, p *v1.Partition, mounts []*v1.Mount) error {
	if p.Arch != arch.ARM64 && slices.Contains(r.Spec.Labels, model.LabelARM64) {
		return errs.E(errs.Invalid, "", "partition %s has no nodes with arm64", p.Name).WithHint("choose a partition that has")
	}
	if r.System, r.Labels = p.System, append(site.NodeLabels(p), r.Spec.Labels...); p.System == "" {
		return nil
	}
	s, err := site.System(v, p.System)
	if s.GetCurrent().GetHooks() || s.GetNext().GetHooks() {
		r.Labels = append(r.Labels, model.LabelHooks)
	}
	// Only a host has folders of its own to share.
	if slices.ContainsFunc(mounts, func(m *v1.Mount) bool { return m.Nfs == "" }) {
		r.Labels = append(r.Labels, model.LabelJobs)
	}
	return err
}

func (r *record) divide(p *v1.Partition, reservation *v1.Reservation, all []runs.Host) (err error) {
	z := sizing{spec: r.Spec, partition: p, unit: milliPerCPU(p, all)}
	labels := model.OnOneArch(r.Labels)
	for _, h := range all {
		lacks := func(label string) bool { return !scheduler.HasLabel(h.Labels, label) }
		if !slices.ContainsFunc(labels, lacks) && (reservation == nil || slices.Contains(reservation.Nodes, h.Name)) {
			z.hosts = append(z.hosts, h)
		}
	}
	if len(z.hosts) == 0 {
		where := ""
		if reservation != nil {
			where = " of reservation " + reservation.Name
		}
		hint := "`sinfo -N -l` lists the nodes"
		if slices.Contains(r.Labels, model.LabelJobs) {
			hint += "; a node that boots the image needs a partition with --system, and --nfs for each mount of the account"
		}
		if p.Arch != arch.ARM64 && slices.ContainsFunc(all, func(h runs.Host) bool { return scheduler.HasLabel(h.Labels, model.LabelARM64) }) {
			hint += "; nodes with arm64 need a partition with --arch arm64"
		}
		return errs.E(errs.Invalid, invalidFeature, "no node%s has the labels %s", where, strings.Join(r.Labels, ", ")).WithHint("%s", hint)
	}
	for i, name := range r.Spec.NodeNames {
		if !slices.ContainsFunc(z.hosts, func(h runs.Host) bool { return h.Name == name }) || slices.Index(r.Spec.NodeNames, name) < i {
			return errs.E(errs.Invalid, invalidNodeName, "the job cannot have node %.80q: it is named twice, or not among the nodes of partition %s that suit the job", name, p.Name).
				WithHint("`sinfo -N -l` lists the nodes")
		}
	}
	if r.Shares, err = z.shares(); err != nil {
		return err
	}
	if nodes := nodesIn(r.Shares); nodes*len(r.Labels) > maxLabels {
		return errs.E(errs.Invalid, "", "a job on %d nodes may exclude at most %d", nodes, maxLabels/nodes-2-len(r.Spec.Labels)).WithHint("choose the nodes with --constraint")
	}
	z.widen(r.Shares)
	r.Whole = p.Network == job.NodeNetwork
	r.CPUs, r.Memory = 0, r.Shares[0].Needs.Memory
	r.eachShare(func(_ int, s *share) { r.CPUs += s.CPUs })
	return nil
}

func (r *record) checkLimits(herd *herdRules, qos *v1.QOS) error {
	needs, licences := r.needs(), herd.licences
	if name := needs.LackingLicence(scheduler.Resources{Named: licences}); name != "" {
		return errs.E(errs.Invalid, invalidLicence, "the job needs %d of %s, and the cluster has %d", needs.Get(name), name, licences.Get(name)).
			WithHint("`scontrol show licenses` lists the licences")
	}
	if name := needs.Over(herd.most); name != "" {
		return errs.E(errs.Exhausted, overLimit, "the job needs more %s than the whole quota of account %s", name, r.Spec.Herd).
			WithHint("ask for less, or have an operator raise the quota with `runink herd put %s`", r.Spec.Herd)
	}
	needs.MilliCPU = 1000 * int64(r.CPUs)
	return errs.Wrap(overLimit, admission.WithinQOS(qos, "the job", needs))
}

// partitionOf returns the partition of a job.
func partitionOf(v *siteView, spec *v1.JobSpec) (*v1.Partition, error) {
	all, err := v.partitions()
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(all, func(p *v1.Partition) bool { return p.Name == spec.Partition || spec.Partition == "" && p.IsDefault })
	switch {
	case at < 0 && spec.Partition == "":
		return nil, errs.E(errs.Invalid, "", "there is no default partition").WithHint("name one that `sinfo` lists; an operator adds one with `runink partition put`")
	case at < 0:
		return nil, errs.E(errs.Invalid, invalidPartition, "there is no partition %q", spec.Partition).WithHint("`sinfo` lists the partitions")
	case len(all[at].Herds) > 0 && !slices.Contains(all[at].Herds, spec.Herd):
		return nil, errs.E(errs.Denied, invalidAccount, "account %s may not use partition %s", spec.Herd, all[at].Name).
			WithHint("choose another partition, or one of the accounts %s", strings.Join(all[at].Herds, ", "))
	}
	spec.Partition = all[at].Name
	return all[at], nil
}

// reservationOf returns the reservation that a job names, or nil.
func reservationOf(v barn.View, r *record) (*v1.Reservation, error) {
	if r.Spec.Reservation == "" {
		return nil, nil
	}
	all, err := site.Reservations(v, time.Now())
	at := slices.IndexFunc(all, func(x *v1.Reservation) bool { return x.Name == r.Spec.Reservation })
	switch {
	case err != nil:
		return nil, err
	case at < 0:
		return nil, errs.E(errs.Invalid, invalidReservation, "there is no reservation %.80q, or it has ended", r.Spec.Reservation).WithHint("`scontrol show reservations` lists them")
	case !slices.Contains(all[at].Users, r.User) && !slices.Contains(all[at].Herds, r.Spec.Herd):
		return nil, errs.E(errs.Denied, accessDenied, "reservation %s is not for user %s or account %s", all[at].Name, r.User, r.Spec.Herd).WithHint("ask an operator")
	}
	return all[at], nil
}

// limitTime gives a job the default time limit, and refuses one that is too long.
func limitTime(spec *v1.JobSpec, p *v1.Partition, qos *v1.QOS) error {
	most, whose := p.MaxTimeSeconds, "partition "+p.Name
	if limit := qos.GetMaxTimeSeconds(); limit > 0 && (most == 0 || limit < most) {
		most, whose = limit, "QOS "+qos.Name
	}
	if most > 0 && spec.TimeLimitSeconds > most {
		return errs.E(errs.Invalid, invalidTimeLimit, "%s allows at most %s", whose, time.Duration(most)*time.Second).WithHint("lower --time, or choose another partition or QOS")
	}
	if spec.TimeLimitSeconds = cmp.Or(spec.TimeLimitSeconds, p.DefaultTimeSeconds, most); most > 0 {
		spec.TimeLimitSeconds = min(spec.TimeLimitSeconds, most)
	}
	return nil
}

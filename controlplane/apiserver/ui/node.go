package ui

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/overview"
)

func nodeURL(name string) string { return "/ui/nodes/" + url.PathEscape(name) }

func nodeLink(name string) g.Node {
	if name == "" {
		return orDash("")
	}
	return h.A(h.Class("nowrap"), h.Href(nodeURL(name)), g.Text(name))
}

func nodeStates() []string {
	return []string{"ready", "joining", "draining", "drained", "maintenance", "unhealthy", "lost", "stopping", "asleep", "waking", "control"}
}

// showNode shows a node's health, resources and software, and what runs on it.
func (p *Pages) showNode(w http.ResponseWriter, r *http.Request, s *session) error {
	view := viewURLOf(r)
	offset, err := view.offset()
	if err != nil {
		return err
	}
	n, err := p.nodes.Get(s.ctx, &v1.GetNodeRequest{Name: r.PathValue("name")})
	if err != nil {
		return err
	}
	placed, err := p.utilization.ListRuns(s.ctx, &v1.ListNodeRunsRequest{Name: n.Name})
	if err != nil {
		return err
	}
	offset = clampOffset(offset, len(placed.GetRuns()))
	jobs, err := p.jobsOf(s, pageAt(placed.GetRuns(), offset))
	if err != nil {
		return err
	}
	var machine, partitions g.Node
	if s.who.GetRole() == "operator" {
		list, err := p.machines.List(s.ctx, &v1.ListMachinesRequest{})
		if err != nil {
			return err
		}
		machine = machineFacts(n.Name, list.GetMachines())
		site, err := p.jobs.ListPartitions(s.ctx, &v1.ListPartitionsRequest{})
		if err != nil {
			return err
		}
		partitions = partitionCPUs(n.Name, site.GetPartitions())
	}
	p.show(w, http.StatusOK, s.frame(n.Name), h.P(h.Class("path"), textLink("/ui/nodes", "Nodes"), g.Text(" / "+n.Name)), refreshed("node",
		h.Div(h.Class("title"), h.H1(g.Text(n.Name)), valueOf(overview.NodeState(overview.StateOf(n)))),
		g.Map(health.OfNode(n), healthNote), p.healthSummary(s, n.Name),
		g.If(overview.StateOf(n) == "maintenance", h.P(h.Class("note pending"), withCode(n.DrainReason))),
		h.Dl(h.Class("facts"), fact("Role", g.Text(n.Role)), g.If(n.State == "ready" && !hasProblem(n), fact("Health checks", g.Text("no problems reported"))),
			fact("Last change", timestamp(n.LastChange)), fact("Joined", timestamp(n.Joined)), optionalFact("Addresses", strings.Join(n.Addresses, ", "))),
		nodeResources(n.Allocated, n.Capacity, partitions), nodeRuns(n.Name, view, offset, placed.GetRuns(), jobs),
		factSection("software", "Software", fact("Version", orDash(n.Version)), fact("Image", orDash(n.ImageDigest)), optionalFact("Platform", n.Program.GetSystem()),
			optionalFact("Boot ID", n.BootId), optionalFact("Failed upgrade", n.Program.GetFailure()), optionalFact("Not enforced", strings.Join(n.NotEnforced, ", "))),
		machine, h.H2(g.Text("Labels")), h.P(h.Class("columns"), g.Map(slices.Sorted(maps.Keys(n.Labels)), func(key string) g.Node {
			label := key + "=" + n.Labels[key]
			return h.A(h.Class("label"), h.Href(link("/ui/nodes", "label", label)), g.Text(label))
		}))), connectionStatus())
	return nil
}

// partitionCPUs shows a node's CPUs as sinfo counts them, which depends on each partition's CPU share.
func partitionCPUs(node string, partitions []*v1.PartitionNodes) (facts g.Group) {
	for _, x := range partitions {
		for _, n := range x.Nodes {
			if n.Name == node {
				facts = append(facts, fact("CPUs in partition "+x.Partition.Name, meter(float64(n.AllocatedCpus), float64(n.Cpus), formatAmount)))
			}
		}
	}
	return facts
}

func nodeResources(used, total *v1.Resources, partitions g.Node) g.Node {
	return factSection("resources", "Allocated resources", partitions,
		fact("Host CPUs", meter(float64(used.GetMilliCpu())/1000, float64(total.GetMilliCpu())/1000, formatAmount)),
		fact("Memory", meter(float64(used.GetMemory()), float64(total.GetMemory()), formatBytes)),
		fact("Disk", meter(float64(used.GetDisk()), float64(total.GetDisk()), formatBytes)),
		g.Map(slices.Sorted(maps.Keys(total.GetNamed())), func(name string) g.Node {
			return fact(name, meter(float64(used.GetNamed()[name]), float64(total.Named[name]), formatAmount))
		}))
}

// jobsOf returns the jobs of runs, by run ID. Only a job knows whether it is suspended, and when its attempt started.
func (p *Pages) jobsOf(s *session, runs []*v1.Run) (map[string]*v1.Job, error) {
	req, jobs := &v1.ListJobsRequest{}, map[string]*v1.Job{}
	for _, r := range runs {
		if r.JobId != 0 {
			req.Ids = append(req.Ids, r.JobId)
		}
	}
	if len(req.Ids) == 0 {
		return jobs, nil
	}
	return jobs, p.listJobs(s, req, func(m *v1.ListJobsResponse) error {
		for _, j := range m.GetJobs() {
			jobs[j.Run] = j
		}
		return nil
	})
}

// shareOn returns what a job has on a node, or nil. j may be nil.
func shareOn(node string, j *v1.Job) *v1.JobShare {
	for _, s := range j.GetShares() {
		if s.Node == node {
			return s
		}
	}
	return nil
}

func nodeRuns(node string, view viewURL, offset int, all []*v1.Run, jobs map[string]*v1.Job) g.Node {
	content := mutedText("Nothing from your herds runs on this node.")
	if len(all) > 0 {
		content = table([]string{"State", "Run|fill", "Submitted by|wide", "Herd|wide", "Job CPUs|number wide", "Duration|number"}, g.Map(pageAt(all, offset), func(r *v1.Run) g.Node {
			state, duration := stateBadge(r.State), elapsed(r.Started, r.Ended)
			if j := jobs[r.Id]; j != nil {
				state, duration = jobStateBadge(j), jobRunTime(j)
			}
			return h.Tr(h.ID("run-"+r.Id), cell("", state), cell("text", textLink(runURL(r.Id), r.Name), g.Text(" "), runKind(r)),
				cell("wide", g.Text(r.Owner)), cell("wide", g.Text(r.Herd)), cell("number wide", countOrDash(int64(shareOn(node, jobs[r.Id]).GetCpus()))), cell("number", duration))
		}))
	}
	return h.Section(h.ID("runs"), h.H2(g.Text("Running here")), content, view.numberedPagination(offset, len(all)))
}

func machineFacts(node string, all []*v1.Machine) g.Node {
	var m *v1.Machine
	if i := slices.IndexFunc(all, func(m *v1.Machine) bool { return m.Node == node }); i >= 0 {
		m = all[i]
	}
	attestation := "not used"
	if strings.HasPrefix(m.GetId(), "tpm:") {
		attestation = "admitted by its TPM"
	}
	return g.Group{
		factSection("machine", "Machine", fact("Attestation", g.Text(attestation)), optionalFact("ID", m.GetId()), optionalFact("MAC address", m.GetMac()),
			optionalFact("UUID", m.GetUuid()), optionalFact("Firmware", m.GetFirmware()), fact("Power", textLink(nodeURL(node)+"/power", "Query the BMC"))),
		g.If(m.GetProblem() != "", h.Div(h.Class("note failed"), problemDetails(&problem{m.GetProblem(), m.GetNextStep()}))),
	}
}

// showPower queries a node's BMC. It is a separate page because BMCs are slow, and the node's page refreshes often.
func (p *Pages) showPower(w http.ResponseWriter, r *http.Request, s *session) error {
	name := r.PathValue("name")
	list, err := p.power.List(s.ctx, &v1.ListPowerRequest{Node: name})
	if err != nil {
		return err
	}
	p.show(w, http.StatusOK, s.frame("Power of "+name), h.P(h.Class("path"), nodeLink(name), g.Text(" / Power")), h.H1(g.Text("Power of "+name)),
		g.Map(list.GetNodes(), func(x *v1.Power) g.Node {
			return g.Group{
				h.Dl(h.Class("facts"), fact("State", g.Text(cmp.Or(x.State, "unknown"))), fact("BMC", g.Text(x.Url))),
				g.If(x.Problem != "", h.Div(h.Class("note failed"), problemDetails(&problem{x.Problem, x.Hint}))),
			}
		}))
	return nil
}

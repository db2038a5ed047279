package ui

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/slurm/job"
)

func jobURL(id uint64) string { return fmt.Sprint("/ui/jobs/", id) }

func jobLink(id uint64) g.Node { return h.A(h.Href(jobURL(id)), g.Textf("%d", id)) }

func jobStateBadge(j *v1.Job) g.Node { return jobBadge(overview.JobState(j), overview.JobState(j)) }

func jobIDOf(r *http.Request) (uint64, error) {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if err != nil {
		return 0, errs.E(errs.Invalid, "", "%q is not a job ID", r.PathValue("id")).WithHint("open /ui/queue for the list of jobs")
	}
	return id, nil
}

// jobView is a job, an array element or a whole array, prepared for display.
type jobView struct {
	*v1.Job // for an array, its first row

	id          uint64
	element     overview.Element // set if the path has the form 12_3
	view        viewURL
	stateFilter string                 // selects the elements of an array
	explanation *v1.ExplainJobResponse // nil unless something is pending
	live        bool                   // something has not ended

	// An array can have a million rows, so only one page of them is kept.
	counts                 map[string]int64 // elements by state
	page                   []*v1.Job
	offset, matches, total int // numbers of rows
}

func (v *jobView) isArray() bool { return v.ArrayId == v.id && v.element.Array == 0 }

func (v *jobView) add(m *v1.ListJobsResponse) error {
	v.total += len(m.GetJobs())
	for _, j := range m.GetJobs() {
		if found, err := v.element.In(j); err != nil {
			return err
		} else if found {
			v.id, j.Indexes = j.Id, strconv.Itoa(v.element.Index)
		} else if v.element.Array != 0 {
			continue
		}
		n, err := overview.ElementCount(j)
		if err != nil {
			return err
		}
		state := overview.JobState(j)
		v.Job, v.live = cmp.Or(v.Job, j), v.live || j.Ended == nil
		v.counts[state] += n
		if cmp.Or(v.stateFilter, state) != state {
			continue
		}
		if v.matches >= v.offset && len(v.page) < pageSize {
			v.page = append(v.page, j)
		}
		v.matches++
	}
	return nil
}

func (p *Pages) readJob(r *http.Request, s *session) (v *jobView, err error) {
	v = &jobView{view: viewURLOf(r), counts: map[string]int64{}}
	explain := &v1.ExplainJobRequest{NoForecast: true}
	if e, ok := overview.ParseElement(r.PathValue("id")); ok {
		v.id, v.element, explain.Index = e.Array, e, new(int32(e.Index))
	} else if v.id, err = jobIDOf(r); err != nil {
		return nil, err
	}
	if v.stateFilter, err = v.view.state(overview.JobStates()); err != nil {
		return nil, err
	}
	if v.offset, err = v.view.offset(); err != nil {
		return nil, err
	}
	if err := p.listJobs(s, &v1.ListJobsRequest{Ids: []uint64{v.id}}, v.add); err != nil {
		return nil, err
	}
	if v.Job == nil {
		return nil, errs.E(errs.NotFound, "", "job %s not found", r.PathValue("id")).WithHint("open /ui/queue for the jobs in your herds")
	}
	if v.id != v.ArrayId { // an element has no details until it has its own ID
		err = p.listJobs(s, &v1.ListJobsRequest{Ids: []uint64{v.id}, Details: true, UsageHistory: true}, func(m *v1.ListJobsResponse) error {
			for _, j := range m.GetJobs() {
				v.Job = j
			}
			return nil
		})
	}
	if err == nil && v.counts["pending"] > 0 {
		explain.Id = v.id
		v.explanation, err = p.jobs.Explain(s.ctx, explain)
	}
	return v, err
}

// maxRefreshedRows is the size of the largest array whose page refreshes itself. Each refresh reads all rows.
const maxRefreshedRows = 10_000

func (p *Pages) showJob(w http.ResponseWriter, r *http.Request, s *session) error {
	v, err := p.readJob(r, s)
	if err != nil {
		return err
	}
	content := g.Group{v.title(), v.reason(), v.facts(), v.request(), g.Iff(v.isArray(), v.elements), g.Iff(!v.isArray(), v.details)}
	part := h.Div(h.ID("job"), content) // page.js needs the ID for its last update
	if v.live && v.total <= maxRefreshedRows {
		part = refreshed("job", content)
	}
	p.show(w, http.StatusOK, s.frame(fmt.Sprint(v.Spec.Name, " ", v.id)), h.P(h.Class("path"), textLink("/ui/queue", "Queue"), g.Textf(" / %d", v.id)), part, connectionStatus())
	return nil
}

func (p *Pages) showScript(w http.ResponseWriter, r *http.Request, s *session) error {
	id, err := jobIDOf(r)
	if err != nil {
		return err
	}
	script, err := p.jobs.ReadScript(s.ctx, &v1.ReadJobScriptRequest{Id: id})
	if err != nil {
		return err
	}
	title := fmt.Sprint("Script of job ", id)
	p.show(w, http.StatusOK, s.frame(title), h.P(h.Class("path"), jobLink(id), g.Text(" / Script")), h.H1(g.Text(title)),
		h.Pre(h.Class("scroll script"), h.Code(g.Text(strings.ToValidUTF8(string(script.GetText()), "\uFFFD")))))
	return nil
}

func (v *jobView) title() g.Node {
	state := jobStateBadge(v.Job)
	if v.isArray() {
		state = badge("array", "")
	}
	return h.Div(h.Class("title"), h.ID("title"), h.H1(g.Text(v.Spec.Name)), state, h.Span(h.Class("actions"),
		g.If(v.live && !v.Spec.Allocation, buttonLink(jobURL(v.id)+"/script", "Script")),
		g.If(v.Run != "" && !v.isArray(), buttonLink(runURL(v.Run), "Show the run"))))
}

func (v *jobView) reason() g.Node {
	if e := v.explanation; e != nil {
		return h.Section(h.Class("note pending"), h.ID("reason"), h.H2(g.Text("Why it is waiting")), h.P(withCode(e.Summary)),
			h.P(h.Strong(g.Text("Needs:")), withCode(" "+e.Remedy)), g.If(e.ExpectedStart != nil, h.P(h.Strong(g.Text("Expected start: ")), timestamp(e.ExpectedStart))))
	}
	text := cmp.Or(v.Message, v.Reason)
	return g.If(text != "" && v.Ended != nil && !v.isArray(), h.Section(h.Class("note failed"), h.ID("reason"), h.H2(g.Text("Why it ended")), h.P(withCode(text))))
}

func (v *jobView) facts() g.Node {
	return h.Dl(h.Class("facts"), h.ID("facts"), fact("Job", g.Textf("%d", v.id)), fact("User", textLink(link("/ui/queue", "user", v.User), v.User)),
		fact("Herd", g.Text(v.Spec.Herd)), fact("Partition", g.Text(overview.JobPartitions(v.Job))), fact("Submitted", timestamp(v.Submitted)),
		g.If(v.isArray(), fact("Indexes", g.Text(truncate(v.Spec.Array, maxReasonLength)))),
		g.If(!v.isArray(), g.Group{
			g.If(v.ArrayId != 0, fact("Array", jobLink(v.ArrayId), g.Text(", index "+v.Indexes))), g.If(v.Priority > 0, fact("Priority", countOrDash(v.Priority))),
			fact("Started", timestamp(v.Started)), fact("Run time", jobRunTime(v.Job)), g.If(v.Ended != nil, g.Group{fact("Ended", timestamp(v.Ended)), fact("Exit", jobExit(v.Job))}),
		}))
}

// jobRunTime renders how long a job has run, without the time for which it was suspended.
func jobRunTime(j *v1.Job) g.Node {
	if j.Started == nil || j.State == job.Pending {
		return orDash("")
	}
	return elapsed(timestamppb.New(j.Started.AsTime().Add(time.Duration(j.SuspendedSeconds)*time.Second)), cmp.Or(j.Suspended, j.Ended))
}

// jobExit shows status 0 only for a job that completed. A job that could not start, or lost its node, has no status.
func jobExit(j *v1.Job) g.Node {
	return exitStatus(j.Ended != nil && (j.State == job.Completed || j.ExitCode != 0 || j.ExitSignal != 0), j.ExitCode, j.ExitSignal)
}

// stepEnd returns when and how a step ended. A step that is killed with its attempt does not report that itself.
func stepEnd(j *v1.Job, s *v1.JobStep) (*timestamppb.Timestamp, g.Node) {
	if s.Ended != nil || s.Attempt == j.Restarts && j.Ended == nil {
		return s.Ended, exitStatus(s.Ended != nil, s.ExitCode, s.ExitSignal)
	}
	for _, attempt := range slices.Concat(j.EarlierAttempts, []*v1.Job{j}) {
		if attempt.Restarts == s.Attempt {
			return attempt.Ended, g.Text("cancelled")
		}
	}
	return nil, g.Text("cancelled")
}

func exitStatus(exited bool, code, signal int32) g.Node {
	switch {
	case !exited:
		return orDash("")
	case signal == job.OOMSignal:
		return g.Text("out of memory")
	case signal != 0:
		return g.Textf("signal %d", signal)
	}
	return g.Textf("status %d", code)
}

func (v *jobView) request() g.Node {
	s, total, title := v.Spec, job.Requested(v.Job), "Request"
	_, stdout, stderr := job.Files(v.Job)
	if v.isArray() {
		title, stdout, stderr = "Request of element "+truncate(v.Indexes, 40), s.Output, s.Error
	}
	path := func(name, value string) g.Node { return g.If(value != "", fact(name, h.Code(breakable(value)))) }
	return g.Group{
		factSection("request", title, fact("Nodes", countOrDash(int64(len(v.Shares)))), fact("Tasks", countOrDash(int64(total.Tasks))),
			fact("CPUs", countOrDash(int64(v.Cpus))), fact("Memory", sizeOrDash(total.Memory)), optionalFact("Other resources", overview.FormatNamed(total.Named)),
			g.If(s.TimeLimitSeconds > 0, fact("Time limit", g.Text(formatSeconds(s.TimeLimitSeconds)))), g.If(s.Begin > 0, fact("Earliest start", unixTime(s.Begin))),
			optionalFact("QOS", s.Qos), optionalFact("Reservation", s.Reservation), optionalFact("Constraints", strings.Join(s.Labels, ", ")),
			g.If(len(s.Dependencies) > 0, fact("Dependencies", g.Text(truncate(job.DependenciesText(s.Dependencies, s.AnyDependency), maxReasonLength)))), optionalFact("Comment", s.Comment)),
		h.Dl(h.Class("facts"), path("Command", s.Command), path("Directory", s.WorkDir),
			g.If(!s.Allocation, g.Group{path("Output", stdout), g.If(stderr != stdout, path("Errors", stderr))}), path("Container", s.Container)),
	}
}

func (v *jobView) elements() g.Node {
	return h.Section(h.ID("elements"), h.H2(g.Text("Elements")), stateLinks(v.view, v.counts),
		g.If(v.stateFilter != "", h.P(textLink(jobURL(v.id), "Show all states"))),
		table([]string{"Index", "State", "Nodes or reason|fill", "Started|wide", "Run time|number wide", "Exit|wide"}, g.Map(v.page, func(j *v1.Job) g.Node {
			index := g.Text(truncate(j.Indexes, 40))
			if j.Id != v.id {
				index = h.A(h.Href(jobURL(j.Id)), index)
			}
			return h.Tr(rowHead(h.Class("nowrap"), index), cell("", jobStateBadge(j)), cell("text", orDash(cmp.Or(hostList(j), j.Reason))),
				cell("wide", timestamp(j.Started)), cell("number wide", jobRunTime(j)), cell("wide nowrap", jobExit(j)))
		})), v.view.numberedPagination(v.offset, v.matches))
}

func (v *jobView) details() g.Node {
	nodes := g.Map(pageAt(v.Shares, v.offset), func(s *v1.JobShare) g.Node {
		return h.Tr(rowHead(nodeLink(s.Node)), number(int64(s.Tasks)), number(int64(s.Cpus)), cell("number", sizeOrDash(s.Memory)), cell("wide", orDash(overview.FormatNamed(s.Named))))
	})
	steps := g.Map(v.Steps[max(0, len(v.Steps)-pageSize):], func(s *v1.JobStep) g.Node {
		ended, exit := stepEnd(v.Job, s)
		return h.Tr(rowHead(g.Textf("%d", s.Number)), cell("text", g.Text(s.Name), g.If(v.Restarts > 0, detail("attempt %d", s.Attempt+1))), cell("number wide", countOrDash(int64(s.Tasks))),
			cell("wide", timestamp(s.Started)), cell("wide", timestamp(ended)), cell("nowrap", exit))
	})
	attempts := g.Map(v.EarlierAttempts[max(0, len(v.EarlierAttempts)-pageSize):], func(j *v1.Job) g.Node {
		return h.Tr(rowHead(g.Textf("%d", j.Restarts+1)), cell("text", g.Text(hostList(j))), cell("wide", timestamp(j.Ended)), cell("text", g.Text(truncate(j.Message, maxReasonLength))))
	})
	return g.Group{
		g.If(v.Node != "", g.Group{
			v.usage(), section("nodes", "Nodes", []string{"Node", "Tasks|number", "CPUs|number", "Memory|number", "Other resources|wide fill"}, nodes),
			v.view.numberedPagination(v.offset, len(v.Shares)),
		}),
		g.If(len(steps) > 0, section("steps", "Steps", []string{"Step", "Name|fill", "Tasks|number wide", "Started|wide", "Ended|wide", "Exit"}, steps)),
		g.If(len(steps) < len(v.Steps), mutedText(fmt.Sprintf("These are the last %d steps. `sacct -j %d` lists all of them.", len(steps), v.id))),
		g.If(len(attempts) > 0, section("attempts", "Earlier attempts", []string{"Attempt", "Nodes", "Ended|wide", "Reason|fill"}, attempts)),
	}
}

func (v *jobView) usage() g.Node {
	u, history := v.Usage, v.UsageHistory
	draw := func(title string, format func(float64) string, limit int64, value func(*v1.JobUsageSample) float64) g.Node {
		c := chart{title: title, format: format, from: history[0].Time, to: history[len(history)-1].Time}
		for _, s := range history {
			c.points = append(c.points, chartPoint{s.Time, value(s), float64(limit)})
		}
		return c.html()
	}
	memory, gpus := v.Memory, u.GetGpus().GetMeasured()
	for _, s := range v.Shares {
		memory = max(memory, s.Memory)
	}
	charts := mutedText("There is no history. The job has not run long enough, or the leader no longer has its samples.")
	if len(history) > 1 {
		charts = h.Div(h.Class("charts"), draw("Busy CPUs", formatAmount, int64(v.Cpus), (*v1.JobUsageSample).GetCpus),
			g.If(history[len(history)-1].PeakMemory > 0, // 0 means that the node cannot measure memory
				draw("Peak memory on one node", formatBytes, memory, func(s *v1.JobUsageSample) float64 { return float64(s.PeakMemory) })),
			g.If(gpus > 0, draw("Busy GPUs, mean since the start", formatAmount, gpus, (*v1.JobUsageSample).GetGpus)))
	}
	return h.Section(h.ID("usage"), h.H2(g.Text("Usage")), g.If(u != nil, h.Dl(h.Class("facts"),
		fact("CPU time", g.Text(overview.Duration(time.Duration(u.GetUserMicros()+u.GetSystemMicros())*time.Microsecond))), fact("Peak memory on one node", sizeOrDash(u.GetPeakMemory())),
		g.If(gpus > 0, fact("Mean GPU utilization", g.Textf("%d %%", u.GetGpus().GetUtilization()/max(gpus, 1)))),
		g.If(u.GetGpus() != nil, fact("Peak GPU memory", sizeOrDash(u.GetGpus().GetPeakMemory()))))), charts)
}

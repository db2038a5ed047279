package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

func hint(err error) string { return errs.HintOf(err) }

// TestClusterInspectionCommands runs the commands that inspect a cluster: events, scheduling decisions, versions, lineage and
// shell completion.
//
//test:covers controlplane/runs
func TestClusterInspectionCommands(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := startRealCluster(t)
	writeBadFiles(t, c.work)
	c.mustRun("herd", "put", "analytics", "--cpu", "2", "--memory", "1Gi")
	c.mustRun("herd", "put", "archive")
	run := regexp.MustCompile(`[0-9a-z]{16}`).FindString(c.mustRun("run", "count.dsl"))
	if run == "" {
		t.Fatal("no run ID")
	}
	c.mustRun("token", "create", "--node", "w1", "--role", "worker")

	t.Run("events", func(t *testing.T) {
		type event struct{ Cursor, Kind, Name, Herd, State, Principal, Command, Time string }
		read := func(args ...string) (out []event) {
			for line := range strings.Lines(c.mustRun(append([]string{"events", "-o", "json"}, args...)...)) {
				var e event
				if err := json.Unmarshal([]byte(line), &e); err != nil {
					t.Fatalf("cannot parse the event %s: %v", line, err)
				}
				out = append(out, e)
			}
			return out
		}
		all := read()
		names := map[string]event{}
		for _, e := range all {
			names[e.Kind+" "+e.Name] = e
			if e.Cursor == "" || e.Time == "" || e.Command == "" {
				t.Errorf("event %+v is incomplete", e)
			}
		}
		for _, want := range []string{"herd analytics", "herd archive", "run " + run, "node n1"} {
			if names[want].Cursor == "" {
				t.Errorf("no event for %s in %v", want, all)
			}
		}
		if e := names["run "+run]; e.State != "pending" || e.Herd != "analytics" || !strings.HasPrefix(e.Principal, "operator:") {
			t.Errorf("run event = %+v, want a pending run in herd analytics, submitted by an operator", e)
		}
		// Resuming from any event's cursor starts at the next event.
		for i, e := range all {
			rest := read("--since", e.Cursor)
			if !slices.Equal(rest, all[i+1:]) {
				t.Errorf("since %s: %v, want %v", e.Cursor, rest, all[i+1:])
			}
		}
		if got := read("--herd", "archive"); len(got) != 1 {
			t.Errorf("events of herd archive = %v, want exactly one", got)
		}
		if out := c.mustRun("events", "--kind", "herd"); !strings.Contains(out, "CURSOR") || strings.Contains(out, run) {
			t.Errorf("events --kind herd printed\n%s\nwant a table without run events", out)
		}
		_, stderr, status := c.run("events", "--since", "99999.0")
		if status != clibase.ExitUsage || !strings.Contains(stderr, "ahead") || !strings.Contains(stderr, "hint:") {
			t.Errorf("cursor in the future: status %d, want a usage error with a hint\n%s", status, stderr)
		}
		if _, stderr, status := c.run("events", "--kind", "rnu"); status != clibase.ExitUsage || !strings.Contains(stderr, "--kind") || !strings.Contains(stderr, "hint:") {
			t.Errorf("unknown kind: status %d, want a usage error with a hint\n%s", status, stderr)
		}
	})

	t.Run("follow events", func(t *testing.T) {
		herds := 0
		change := func() {
			herds++
			c.mustRun("herd", "put", fmt.Sprint("followed", herds))
		}
		f := c.follow("events", "--follow", "-o", "json")
		got := []string{f.next(change)}
		change()
		cursor := f.interrupt()
		got = append(got, f.remainingLines()...)
		for range 2 { // each process resumes where the previous one was interrupted
			change() // while no process is following
			f = c.follow("events", "--follow", "-o", "json", "--since", cursor)
			got = append(got, f.next(nil))
			change()
			cursor = f.interrupt()
			got = append(got, f.remainingLines()...)
		}
		got = append(got, slices.Collect(strings.Lines(c.mustRun("events", "-o", "json", "--since", cursor)))...)
		all := slices.Collect(strings.Lines(c.mustRun("events", "-o", "json")))
		if i := slices.Index(all, got[0]); i < 0 || !slices.Equal(all[i:], got) {
			t.Errorf("events followed across interruptions:\n%s\nall events:\n%s", strings.Join(got, ""), strings.Join(all, ""))
		}
	})

	t.Run("replay", func(t *testing.T) {
		// No node has an agent, so the scheduler records a decision to leave the run waiting.
		c.waitUnplaced(t, run)
		out := c.mustRun("replay", "--save", "decisions.jsonl")
		if !strings.Contains(out, "equal") {
			t.Errorf("replay from the cluster printed\n%s\nwant an equal result", out)
		}
		if again := c.mustRun("replay", "decisions.jsonl"); again != out {
			t.Errorf("replay from the file printed\n%s\nwant\n%s", again, out)
		}
		if _, err := os.Stat(filepath.Join(c.work, "decisions.jsonl.part")); err == nil {
			t.Error("a partial file remains")
		}
	})

	t.Run("interrupted", func(t *testing.T) {
		for _, args := range [][]string{{"watch", run}, {"run", "count.dsl", "--wait"}} {
			f := c.follow(args...)
			f.next(nil)
			if err := f.cmd.Process.Signal(os.Interrupt); err != nil {
				t.Fatal(err)
			}
			f.wait()
			if status := f.cmd.ProcessState.ExitCode(); status != exitInterrupted || !strings.Contains(f.stderr.String(), "the run continues") {
				t.Errorf("%s: exit status %d\n%s", f.commandLine, status, &f.stderr)
			}
		}
	})

	t.Run("version", func(t *testing.T) {
		var v versions
		if err := json.Unmarshal([]byte(c.mustRun("version", "-o", "json")), &v); err != nil {
			t.Fatal(err)
		}
		if v.Go == "" || !strings.HasPrefix(v.Program, "sha256:") || v.Cluster == nil || v.Cluster.Server.Node != "n1" || v.Cluster.Server.Version != v.Version || v.Cluster.Server.Go != v.Go || len(v.Cluster.Nodes) != 1 {
			t.Errorf("versions = %+v, want matching client and server versions and one node", v)
		}
		if out := c.mustRun("version"); !strings.Contains(out, "NODE") || !strings.Contains(out, "server") {
			t.Errorf("version does not show the server and the nodes:\n%s", out)
		}
		if out := c.mustRun("version", "--client"); strings.Contains(out, "NODE") {
			t.Errorf("version --client shows nodes:\n%s", out)
		}
	})

	t.Run("docs/operate/observe.md", func(t *testing.T) {
		page, err := os.ReadFile(filepath.Join("..", "..", "docs", "operate", "observe.md"))
		if err != nil {
			t.Fatal(err)
		}
		var first struct{ Cursor string }
		if err := json.NewDecoder(strings.NewReader(c.mustRun("events", "-o", "json"))).Decode(&first); err != nil {
			t.Fatal(err)
		}
		localize := strings.NewReplacer("RUN", run, "n2", "n1", "4711.0", first.Cursor)
		if err := os.WriteFile(filepath.Join(c.work, "key"), []byte("key"), 0o600); err != nil {
			t.Fatal(err)
		}
		c.mustRun("secret", "put", "--herd", "analytics", "hooks/runink", "--file", "key")
		ran := 0
		for line := range strings.Lines(string(page)) {
			text, ok := strings.CutPrefix(line, "  runink ")
			if !ok {
				continue
			}
			text, _, _ = strings.Cut(text, "  #")
			args := strings.Fields(localize.Replace(text))
			ran++
			if strings.HasPrefix(text, "notify test") {
				continue // needs a webhook receiver; TestNotifications in tools/e2e/processes has one
			}
			if slices.Contains(args, "--follow") {
				f := c.follow(args...)
				f.next(func() { c.mustRun("run", "count.dsl") })
				f.interrupt()
				continue
			}
			_, stderr, status := c.run(args...)
			if status != 0 && (args[0] != "doctor" || status != exitFailed) { // this machine may fail one of doctor's checks
				t.Errorf("runink %s: %d\n%s", strings.TrimSpace(text), status, stderr)
			}
		}
		if ran < 8 {
			t.Errorf("found only %d commands in docs/operate/observe.md", ran)
		}
	})

	t.Run("lineage", func(t *testing.T) {
		if out := c.mustRun("lineage", run, "-o", "openlineage"); out != "" {
			t.Errorf("want no events for a waiting run, got:\n%s", out)
		}
		c.mustRun("stop", run)
		out := strings.Split(strings.TrimSpace(c.mustRun("lineage", run, "-o", "openlineage")), "\n")
		if len(out) != 2 || !strings.Contains(out[0], `"START"`) || !strings.Contains(out[1], `"ABORT"`) || !strings.Contains(out[1], `"runink://test/analytics"`) {
			t.Errorf("events of a stopped run = %v, want START and ABORT", out)
		}
		for _, args := range [][]string{{"-o", "openlineage"}, {"analytics/file://in.jsonl", "-o", "openlineage"}, {run, "--up", "-o", "openlineage"}} {
			if _, stderr, status := c.run(append([]string{"lineage"}, args...)...); status != clibase.ExitUsage || !strings.Contains(stderr, "hint:") {
				t.Errorf("lineage %v: status %d, want a usage error with a hint\n%s", args, status, stderr)
			}
		}
	})

	t.Run("doctor", func(t *testing.T) {
		out := c.mustRun("doctor", "--for", "cluster")
		for _, want := range []string{"operator's certificate", "control plane", "n1 responded", "clock of the cluster"} {
			if !strings.Contains(out, want) {
				t.Errorf("missing %q:\n%s", want, out)
			}
		}
		out, stderr, status := c.run("doctor", "--node", "n1")
		if status != exitFailed || !strings.Contains(out, "joining") || !strings.Contains(stderr, "node n1 failed these checks: state") {
			t.Errorf("doctor for a node without an agent: status %d, want a failed state check\n%s%s", status, out, stderr)
		}
		if _, _, status := c.run("doctor", "--node", "n9"); status != clibase.ExitNotFound {
			t.Errorf("doctor for an unknown node: status %d, want %d", status, clibase.ExitNotFound)
		}
	})

	t.Run("completion", func(t *testing.T) {
		key := strings.TrimSpace(regexp.MustCompile(`(?m)^[a-z2-7]{8}\b`).FindString(c.mustRun("token", "list", "-o", "table")))
		for _, tc := range []struct {
			args      string
			want, not string
		}{
			{"ps ", run + "\tcount, cancelled", "analytics"},
			{"explain ", run, ""},
			{"logs ", run, ""},
			{"lineage ", run, ""},
			{"artifact get ", run + "/", ""},
			{"node get ", "n1\tcontrol+worker", run},
			{"node drain n", "n1", ""},
			{"node drain n1 ", "", "n1\t"},
			{"cluster transfer-leadership ", "n1", ""},
			{"herd get ar", "archive", "analytics"},
			{"run --herd ", "analytics", run},
			{"events --kind ", "node", ""},
			{"events --herd ", "archive", ""},
			{"lineage -o ", "openlineage", ""},
			{"ps -o ", "yaml", "openlineage"},
			{"ps --context ", "test", ""},
			{"context use ", "test", ""},
			{"ps --state ", "committing", ""},
			{"token create --role ", "control+worker", "viewer"},
			{"apikey create --role ", "viewer", "control"},
			{"token revoke ", key, "n1\t"},
			{"check ", "dsl", run},
			{"doctor --for ", "pipelines", run},
			{"doctor --node ", "n1", ""},
			{"node ", "drain", run},
		} {
			args := strings.Split(tc.args, " ")
			out := c.mustRun(append([]string{cobra.ShellCompRequestCmd}, args...)...)
			if !strings.Contains(out, tc.want) || tc.not != "" && strings.Contains(out, tc.not) {
				t.Errorf("%q completes to\n%s\nwant %q and not %q", tc.args, out, tc.want, tc.not)
			}
			if tc.want != "dsl" && strings.Contains(out, ":0\n") {
				t.Errorf("%q also completes file names:\n%s", tc.args, out)
			}
		}
		for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
			if out := c.mustRun("completion", shell); !strings.Contains(out, "runink") || !strings.Contains(out, cobra.ShellCompRequestCmd) {
				t.Errorf("the %s completion script (%d bytes) does not call runink", shell, len(out))
			}
		}
	})
}

// TestCompletionWithoutACluster checks that completion prints no error when no cluster is configured.
func TestCompletionWithoutACluster(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "config.json"))
	t.Setenv(envContext, "")
	out, err := cli(t, "", cobra.ShellCompRequestCmd, "ps", "")
	if err != nil || !strings.HasPrefix(out, ":") {
		t.Errorf("completion = %q, %v; want no candidates and no error", out, err)
	}
}

// TestEveryArgumentIsCompleted checks that every command has a completion function, and that argument positions map
// to the placeholders in the usage line.
func TestEveryArgumentIsCompleted(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		for _, s := range c.Commands() {
			walk(s)
		}
		if !c.HasSubCommands() && c.Name() != "help" && c.ValidArgsFunction == nil && parentName(c) != "completion" {
			t.Errorf("%s has no completion function", c.CommandPath())
		}
	}
	walk(newRootCmd())
	for use, want := range map[string][]string{
		"x":                                {"", ""},
		"x RUN [SLICE]":                    {"RUN", "SLICE", ""},
		"x NAME --reason TEXT":             {"NAME", ""},
		"x --herd HERD PATH":               {"PATH", ""},
		"x FILE.dsl…":                      {"FILE.dsl", "FILE.dsl"},
		"x NAME KEY=VALUE… KEY-…":          {"NAME", "KEY=VALUE", "KEY-", "KEY-"},
		"x bootstrap --node N --address A": {"bootstrap", ""},
	} {
		for n, w := range want {
			if got, _ := placeholder(&cobra.Command{Use: use}, n); got != w {
				t.Errorf("%q, argument %d: %q, want %q", use, n, got, w)
			}
		}
	}
}

// TestManPages checks that every visible command has a man page, and that the pages are reproducible for a given
// date.
func TestManPages(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1767225600")
	a, b := filepath.Join(t.TempDir(), "a", "man1"), filepath.Join(t.TempDir(), "b")
	mustCLI(t, "", "man", a)
	mustCLI(t, "", "man", b)
	want := map[string]bool{}
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Hidden || c.Name() == "help" {
			return
		}
		want[strings.ReplaceAll(c.CommandPath(), " ", "-")+".1"] = true
		for _, s := range c.Commands() {
			walk(s)
		}
	}
	walk(newRootCmd())
	files, err := os.ReadDir(a)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		x, err := os.ReadFile(filepath.Join(a, f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		y, err := os.ReadFile(filepath.Join(b, f.Name()))
		if err != nil || string(x) != string(y) {
			t.Errorf("%s differs between runs or is unreadable: %v", f.Name(), err)
		}
		if !want[f.Name()] && !strings.HasPrefix(f.Name(), "runink-completion") {
			t.Errorf("%s does not belong to any command", f.Name())
		}
		delete(want, f.Name())
		title := strings.ToUpper(strings.TrimSuffix(f.Name(), ".1"))
		for _, part := range []string{".TH", title, "Jan 2026", ".SH NAME", ".SH SYNOPSIS"} {
			if !strings.Contains(string(x), part) {
				t.Errorf("%s is missing %s", f.Name(), part)
			}
		}
	}
	// Underscores in a name must not be interpreted as Markdown italics.
	if run, err := os.ReadFile(filepath.Join(a, "runink-run.1")); err != nil || !strings.Contains(string(run), "variable RUNINK_SECRET_ followed") {
		t.Errorf("the page for run does not contain the variable name, or is unreadable: %v\n%s", err, run)
	}
	for f := range want {
		if !strings.HasPrefix(f, "runink-completion") {
			t.Errorf("%s was not written", f)
		}
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := cli(t, "", "man", file); clibase.ExitCode(err) != clibase.ExitUsage {
		t.Errorf("man with a file as DIR: error = %v, want a usage error", err)
	}
}

// TestVersionOnNode checks the version information that is read from the image's os-release file.
func TestVersionOnNode(t *testing.T) {
	image := filepath.Join(t.TempDir(), "os-release")
	if err := os.WriteFile(image, []byte("IMAGE_VERSION=sha256:abc\nRUNINK_BUILD_TIME=1767225600\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	v, err := localVersions(image)
	if err != nil || v.Image != "sha256:abc" || v.Commit == nil || v.Commit.Unix() != 1767225600 {
		t.Errorf("localVersions = %+v, %v; want the image's digest and commit time", v, err)
	}
	if err := os.WriteFile(image, []byte("RUNINK_BUILD_TIME=soon\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := localVersions(image); err == nil {
		t.Error("an invalid os-release file was accepted")
	}
	if v, err := localVersions(filepath.Join(t.TempDir(), "none")); err != nil || v.Image != "" || v.Commit != nil {
		t.Errorf("localVersions on an ordinary host = %+v, %v; want no image and no commit time", v, err)
	}
}

//go:build cluster

package processes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/runink/runink/tools/netcluster"
)

// modelServer listens only when the file go is there, as a server does that loads its model first. It exits at the first
// request for the row "crash".
const modelServer = `import http.server, json, os, sys, time
class Model(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_POST(self):
        body = json.loads(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["messages"][1]["content"])["body"]
        if body == "crash" and not os.path.exists("crashed"):
            open("crashed", "w"); os._exit(3)
        topic = "%s: %d bytes on %s as %d with GPU %s" % (sys.argv[1], len(body), os.environ["SLURMD_NODENAME"], os.getuid(), os.environ.get("CUDA_VISIBLE_DEVICES"))
        out = json.dumps({"choices": [{"message": {"content": json.dumps({"topic": topic})}, "finish_reason": "stop"}]}).encode()
        self.send_response(200); self.send_header("Content-Length", len(out)); self.end_headers(); self.wfile.write(out)
while not os.path.exists("go"): time.sleep(0.05)
http.server.ThreadingHTTPServer(("127.0.0.1", 8080), Model).serve_forever()
`

// programSite is a herd whose provider "local" has a program.
type programSite struct {
	*topicsSite
	folder string
}

type programStatus struct{ State, Job, Node, Output, Reason string }

func (s *topicsSite) programs() {
	p := &programSite{s, s.root + "/home/model"}
	p.must(errors.Join(os.Mkdir(p.folder, 0o755), os.Chown(p.folder, jobUID, jobGID), os.WriteFile(p.folder+"/model.py", []byte(modelServer), 0o644)))
	login := p.needsAUser()
	p.startsOnDemand()
	p.outlastsLeaderAndNode()
	p.keepsFailing()
	p.hasNoRoom()

	p.put("--", "true")
	p.tie("user:somebody@example.org")
	p.refused(login + " is no longer a login of user ada")
	p.tie(login)

	p.put("--always-on", "--", "sleep", "999")
	p.await("running")
	p.Type("llm", "provider", "delete", "local", "--herd", "lab")
	p.shell(p.t)(`await '! squeue -h -n llm-local | grep .'`, "")
}

func (s *programSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *programSite) putting(args ...string) []string {
	return append([]string{"llm", "provider", "put", "local", "--herd", "lab", "--price", "small=0/0 USD", "--port", "8080", "--chdir", s.folder}, args...)
}

func (s *programSite) put(args ...string) {
	s.t.Helper()
	s.Type(s.putting(args...)...)
}

func (s *programSite) notPut(why string, args ...string) string {
	s.t.Helper()
	_, err := s.c.CLI.Run(s.ctx, s.putting(args...)...)
	if err == nil || !strings.Contains(err.Error(), why) {
		s.t.Fatalf("%q was not refused with %q: %v", args, why, err)
	}
	return err.Error()
}

func (s *programSite) tie(login string) {
	s.Type("user", "put", "ada", "--uid", fmt.Sprint(jobUID), "--gid", fmt.Sprint(jobGID), "--herds", "lab", "--logins", login)
}

// await waits until the program is in a state, with a job that is none of those given.
func (s *programSite) await(state string, notJobs ...string) (got programStatus) {
	s.t.Helper()
	s.until("a program that is "+state, func() error {
		var list struct {
			Providers []struct{ Status programStatus }
		}
		if err := s.c.CLI.JSON(s.ctx, &list, "llm", "provider", "list"); err != nil {
			return err
		}
		if got = list.Providers[0].Status; got.State != state || slices.Contains(notJobs, got.Job) {
			return fmt.Errorf("it is %+v", got)
		}
		return nil
	})
	return got
}

func (s *programSite) explains(run, pattern string) {
	s.t.Helper()
	s.until("the reason "+pattern, func() error {
		if out, err := s.c.CLI.Run(s.ctx, "explain", run); err != nil || !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("it is %q: %w", out, err)
		}
		return nil
	})
}

func (s *programSite) labels(run, topic string, want int) {
	s.t.Helper()
	s.Type("watch", run)
	if out := s.Type("artifact", "get", run+"/labelled"); strings.Count(out, `"topic":"`+topic) != want {
		s.t.Errorf("want %d labels %q, got\n%.2000s", want, topic, out)
	}
}

func (s *programSite) needsAUser() (login string) {
	_, rest, _ := strings.Cut(s.notPut("--logins ", "--", "true"), "--logins ")
	login = strings.Fields(rest)[0]
	s.tie(login)
	s.notPut("no node has the labels", "--label", "absent", "--", "true")
	s.notPut("is not in a folder that is shared", "--chdir", "/etc", "--", "true")
	return login
}

func (s *programSite) startsOnDemand() {
	const secret = "token-of-the-model-4712"
	server := []string{"--gpus", "1", "--env", "TOKEN=" + secret, "--", "python3", "model.py", "first"}
	s.put(server...)
	s.await("stopped")
	// A job with the same name and port gets no rows.
	namesake := s.shell(s.t)
	namesake(`cp `+s.folder+`/model.py .; touch go; sbatch --parsable -J llm-local --wrap 'python3 model.py namesake' >id`, "")

	s.tickets(append(numbered("job", 9), "crash", strings.Repeat("long", 50_000)))
	id := s.succeeds()
	s.explains(id, `waits for provider local: job \d+ on n2 does not listen on port 8080; its output is in `+s.folder+`/runink-\d+.out`)
	crashes := s.await("running")
	s.must(os.WriteFile(s.folder+"/go", nil, 0o644))
	s.labels(id, "first: 5 bytes on n2 as 2001 with GPU 0", 10)
	s.labels(id, "first: 200000 bytes", 1)
	namesake(`scancel $(cat id)`, "")
	s.await("running", crashes.Job)
	s.searchDisks(secret)

	s.put(append([]string{"--idle", "0s"}, server...)...)
	s.await("stopped")
	before := s.outputs()
	s.labels(s.succeeds(), "first: ", 11)
	if after := s.outputs(); after != before {
		s.t.Errorf("a run whose answers are cached has started the program: %d jobs have run, and %d before it", after, before)
	}
}

// outputs counts the jobs that have run.
func (s *programSite) outputs() int {
	names, err := filepath.Glob(s.folder + "/runink-*.out")
	s.must(err)
	return len(names)
}

func (s *programSite) outlastsLeaderAndNode() {
	leader, host := s.c.Nodes[0], s.hosts[1]
	s.put("--always-on", "--", "sleep", "999")
	replaced := s.await("running")
	s.must(os.Remove(s.folder + "/go"))
	s.put("--partition", "all", "--label", "node="+host.Name, "--", "python3", "model.py", "second")
	id := s.succeeds() // with the same rows, which the new program has not answered
	s.explains(id, "on "+host.Name+" does not listen")
	lost := s.await("running", replaced.Job)

	s.must(errors.Join(leader.Signal(netcluster.Server, syscall.SIGKILL), leader.Start(netcluster.Server)))
	if got := s.await("running"); got.Job != lost.Job {
		s.t.Errorf("the next leader has replaced job %s by %s", lost.Job, got.Job)
	}
	s.must(errors.Join(host.PowerOff(), os.WriteFile(s.folder+"/go", nil, 0o644), host.Boot(s.ctx)))
	s.labels(id, "second: 5 bytes on "+host.Name, 10)
	s.shell(s.t)("sacct -nXP --name llm-local -o state | tail -3", "CANCELLED.*\nNODE_FAIL\nRUNNING")
}

func (s *programSite) keepsFailing() {
	s.put("--", "sh", "-c", "echo no such model >&2; exit 7")
	said := s.refused("the program of provider local failed 3 times in a row")
	status := s.await("failed")
	text, err := os.ReadFile(status.Output)
	if err != nil || string(text) != "no such model\n" || !strings.Contains(said, "exit code 7") || !strings.Contains(said, status.Output) {
		s.t.Errorf("%s has %q (%v), and the run says: %s", status.Output, text, err, said)
	}
}

func (s *programSite) hasNoRoom() {
	s.Type("herd", "put", "lab", "--memory", "512Mi")
	s.put("--mem", "500Mi", "--", "true")
	s.notAccepted("and the program of provider local need memory")
	s.Type("herd", "put", "lab", "--memory", "0")

	other := s.shell(s.t)
	other(`sbatch --parsable -p all -w `+s.hosts[2].Name+` --exclusive --wrap 'touch up; sleep 999' >id; await 'ls up'`, "")
	crowded := []string{"--partition", "all", "--label", "node=" + s.hosts[2].Name, "--", "true"}
	s.put(crowded...)
	id := s.succeeds()
	s.explains(id, `waits for provider local: job \d+ is pending: .*cpu`)
	s.put(append([]string{"--start-timeout", "1ms"}, crowded...)...)
	s.explains(id, `is failed: provider local did not start within \dms: job \d+ is pending`)
	s.await("stopped")
	other(`scancel $(cat id)`, "")
}

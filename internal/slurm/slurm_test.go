package slurm

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/tools/testenv"
)

var update = flag.Bool("update", false, "write the transcripts in testdata")

// In a transcript, "$" marks a command, "<" its input, "!" its standard error and ">" a request that it sent.
func TestTranscripts(t *testing.T) {
	testenv.Needs(t, "getent")
	for _, name := range []string{"sbatch", "squeue", "sacct", "scancel", "scontrol", "sinfo"} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join("testdata", name+".txt")
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			a, all := startAgent(t, &recordingAgent{}), ""
			for _, want := range strings.Split(string(text), "$ ")[1:] {
				got := replay(t, a, want)
				all += "$ " + got
				if got != want && !*update {
					t.Errorf("got:\n%s\nwant:\n%s", got, want)
				}
			}
			if *update {
				if err := os.WriteFile(file, []byte(all), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func replay(t *testing.T, a *recordingAgent, entry string) string {
	command, rest, _ := strings.Cut(entry, "\n")
	got, stdin := command+"\n", ""
	for line := range strings.Lines(rest) {
		if text, ok := strings.CutPrefix(line, "< "); ok {
			got, stdin = got+line, stdin+strings.NewReplacer(`\r`, "\r", `\0`, "\x00", `\ufeff`, "\ufeff").Replace(text)
		}
	}
	stdout, stderr, code := a.run(t, command, stdin)
	for line := range strings.Lines(stderr) {
		got += "! " + line
	}
	show := func(request any) {
		text, err := json.Marshal(request)
		if err != nil {
			t.Fatal(err)
		}
		got += fmt.Sprintf("> %s\n", text)
	}
	submitted, changed := a.requests()
	for _, req := range submitted {
		req.RequestId, req.Script, req.Spec.WorkDir = "", nil, ""
		show(req)
	}
	for _, req := range changed {
		req.RequestId = ""
		show(req)
	}
	got += stdout
	if code != 0 {
		got += fmt.Sprintf("exit %d\n", code)
	}
	return got + "\n"
}

func TestWaitSurvivesOutages(t *testing.T) {
	a := startAgent(t, &recordingAgent{dropResponses: 1, waits: []*v1.WaitForJobResponse{{}, nil, {Worst: &v1.Job{State: job.Failed, ExitCode: 7}}}})
	if stdout, stderr, code := a.run(t, "sbatch --wait --parsable --wrap true", ""); stdout != "42\n" || code != 7 {
		t.Errorf("exit %d with output %s%s, want exit 7 with job ID 42", code, stdout, stderr)
	}
	if sent, _ := a.requests(); len(sent) != 2 || sent[0].RequestId != sent[1].RequestId {
		t.Errorf("want two requests with the same ID, got %v", sent)
	}
}

func TestNoticeThatStepsDoNotInheritExport(t *testing.T) {
	a := startAgent(t, &recordingAgent{})
	for line, want := range map[string]bool{
		"--export=NONE --wrap 'srun model'":                         true,
		"--export=A,B=1 --wrap 'cd data; srun -n2 model'":           true,
		"--export=NIL --wrap 'time srun model'":                     true,
		"--export=ALL,B=1 --wrap 'srun model'":                      false,
		"--export=NONE --wrap model":                                false,
		"--export=NONE --wrap 'srun --export=ALL model'":            false,
		"--export=NONE --wrap 'unset SLURM_EXPORT_ENV; srun model'": false,
	} {
		if _, stderr, code := a.run(t, "sbatch "+line, ""); code != 0 || strings.Contains(stderr, "does not inherit") != want {
			t.Errorf("sbatch %s: exit %d with %q; want a notice: %t", line, code, stderr, want)
		}
	}
}

func TestScriptArgumentsAndExport(t *testing.T) {
	a := startAgent(t, &recordingAgent{})
	t.Chdir(t.TempDir())
	if err := os.WriteFile("job.sh", []byte("#!/bin/sh\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for option, want := range map[string]string{
		"":                                  "[A=1 B=2 SLURM_X=3]",
		"--export=NONE":                     "[SLURM_GET_USER_ENV=1 SLURM_X=3]",
		"--export=B=4,C=5,ALL":              "[A=1 B=2 C=5 SLURM_X=3]",
		"--export=ALL,B=x=y":                "[A=1 B=x=y SLURM_X=3]",
		`--export="A,C='x,y',D=it's"`:       "[A=1 C=x,y D=it's SLURM_GET_USER_ENV=1 SLURM_X=3]",
		"--export=NONE --ntasks-per-node 2": "[SLURM_GET_USER_ENV=1 SLURM_NTASKS_PER_NODE=2 SLURM_X=3]",
	} {
		if _, stderr, code := a.run(t, "A=1 B=2 SLURM_X=3 SLURM_NTASKS_PER_NODE=9 sbatch --propagate=NONE -D sub "+option+" job.sh -n 'a b'", ""); code != 0 {
			t.Fatal(stderr)
		}
		sent, _ := a.requests()
		spec, script := sent[0].Spec, sent[0].Script
		env := slices.DeleteFunc(script.Env, func(e []byte) bool { return strings.HasPrefix(string(e), "SLURM_SUBMIT_") })
		if got := fmt.Sprintf("%s", env); got != want {
			t.Errorf("%s exports %s, want %s", option, got, want)
		}
		if fmt.Sprintf("%q", script.Args) != `["-n" "a b"]` || spec.Name != "job.sh" || spec.WorkDir != filepath.Dir(spec.Command)+"/sub" {
			t.Errorf("submitted spec %v with arguments %q, want job.sh in directory sub with the arguments -n and \"a b\"", spec, script.Args)
		}
	}
}

func TestOptionNamesAreUnique(t *testing.T) {
	for command, c := range commands() {
		seen := map[string]bool{}
		for _, names := range c.options.Names() {
			for _, name := range names {
				if seen[name] {
					t.Errorf("%s defines option %q twice", command, name)
				}
				seen[name] = true
			}
		}
	}
}

func TestEveryCommandGetsALink(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	out, err := exec.Command("sh", "-c", `../../tools/packages/slurm-links.sh "$0" .. && ls "$0"`, t.TempDir()).CombinedOutput()
	if err != nil || !slices.Equal(strings.Fields(string(out)), job.Commands()) {
		t.Errorf("slurm-links.sh: error %v, created\n%s\nwant %v", err, out, job.Commands())
	}
}

// A column with the width # makes squeue use the full listing instead of the brief one. Apart from that column, the
// output must be the same.
func TestBriefQueueEqualsTheFullOne(t *testing.T) {
	a := startAgent(t, &recordingAgent{})
	for _, letter := range kindFieldLetters + jobFieldLetters {
		for _, order := range []string{string(letter), "-" + string(letter)} {
			line := fmt.Sprintf(`squeue -t all -S %s -o "%%i|%%%c|%%.3%[2]c|`, order, letter)
			brief, stderr, _ := a.run(t, line+`"`, "")
			full, _, _ := a.run(t, line+`%#Y"`, "")
			if full = strings.NewReplacer("SCHEDNODES\n", "\n", null+"    \n", "\n").Replace(full); brief != full || brief == "" {
				t.Errorf("%s:\n%s%s\nwant:\n%s", line, brief, stderr, full)
			}
		}
	}
}

func TestDetailsOfARunningJob(t *testing.T) {
	p, _ := newTestProcess(t, "scontrol", "", io.Discard, io.Discard)
	j := &v1.Job{State: "RUNNING", Spec: &v1.JobSpec{}, Shares: []*v1.JobShare{{Node: "n1", Memory: 64 << 20, Named: map[string]int64{"gpu": 2}}, {Node: "n2", Memory: 32 << 20}}}
	for _, line := range []string{"  Nodes=n1 CPU_IDs=N/A Mem=64 GRES=gpu:2", "  Nodes=n2 CPU_IDs=N/A Mem=32 GRES="} {
		if got := p.jobRecord(j, true); !slices.Contains(got, line) || slices.Contains(p.jobRecord(j, false), line) {
			t.Errorf("want %q only with details; the detailed record is %q", line, got)
		}
	}
}

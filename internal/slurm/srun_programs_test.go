package slurm

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/agent/jobinit"
	"github.com/runink/runink/tools/testenv"
)

func TestMain(m *testing.M) {
	if program := jobinit.Program(filepath.Base(os.Args[0])); program != nil {
		os.Exit(program())
	}
	m.Run()
}

func writePrograms(t *testing.T, files map[string]string) {
	testenv.Needs(t, testenv.Shell)
	for name, text := range files {
		if err := os.WriteFile(name, []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

func TestMultiProg(t *testing.T) {
	srun := startJob(t, 1, 1)
	writePrograms(t, map[string]string{"conf": "1 echo task:%t\n0,2 echo offset:%o"})
	for options, want := range map[string]string{
		"-l --multi-prog conf":   "0: offset:0 bash -c x\n1: task:1 bash -c x\n2: offset:1 bash -c x\n",
		"-n2 --multi-prog conf":  "Invalid task id: 2 >= ntasks",
		"-n4 --multi-prog conf":  "no record for task id 3",
		"--multi-prog absent":    "Could not open multi_prog config file",
		"--multi-prog /dev/zero": "larger than",
	} {
		if out, _ := srun(options, "x", ""); !strings.Contains(out, want) {
			t.Errorf("srun %s printed\n%s\nwant\n%s", options, out, want)
		}
	}
}

func TestTaskPrologsAndEpilogs(t *testing.T) {
	srun := startJob(t, 1)
	writePrograms(t, map[string]string{
		"task-prolog": `echo export A=site; echo export GONE=1; echo export PID=$SLURM_TASK_PID; echo noise; cat`,
		"before":      `echo "export A=$A user=1"; echo unset GONE; printf "print hello"`,
		"after":       `printf "user$SLURM_PROCID " >>log; exit 4`,
		"task-epilog": `printf "site " >>log`,
		"tmpdir":      `echo export TMPDIR=$D`,
		"failing":     `exit 3`,
	})
	for _, c := range []struct {
		options, script, want string
		code                  int
	}{
		{"--task-prolog before --task-epilog after", "echo $A [$GONE] $((PID == $$)) $(cat); exit 7", "hello\nsite user=1 [] 1 in\nsrun: error: TaskEpilog after: failed status=4:0\n", 7},
		{"", "cat log", "user0 site ", 0},
		{"--task-prolog tmpdir --export ALL,D=new/dir", "mktemp", "new/dir/tmp.", 0},
		{"--task-prolog tmpdir --export ALL,D=new", "mktemp", "new/tmp.", 0},
		{"--task-prolog tmpdir --export ALL,D=log/dir", "[ $TMPDIR = /tmp ]", "Unable to create TMPDIR", 0},
		{"--task-prolog failing", "exit 9", "TaskProlog failed", 1},
		{"--task-prolog absent", "exit 9", "TaskProlog failed", 1},
		{"absent-program", "", "absent-program: no such file", 2},
	} {
		if out, code := srun(c.options, c.script, "in"); code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("srun %s: exit %d with\n%s\nwant %d with\n%s", c.options, code, out, c.code, c.want)
		}
	}
}

func TestStepMemory(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	srun := startJob(t, 1, 1)
	var first sync.WaitGroup
	first.Go(func() { srun("-w n1 --mem 600", "touch up; until [ -e go ]; do sleep 0.05; done", "") })
	const fill = "x=$(head -c 20M /dev/zero | tr '\\0' x); "
	for _, c := range []struct {
		options, script, want string
		code                  int
	}{
		{"-w n1", "until [ -e up ]; do sleep 0.01; done", "", 0},
		{"-w n1 -I --mem 600", "", "waiting for other steps", 1},
		{"-w n1 -I -c2 --mem-per-cpu 300", "", "waiting for other steps", 1},
		{"-w n1 --mem 424", "echo $SLURM_MEM_PER_NODE", "424\n", 0},
		{"-N1 -r0", "echo $SLURMD_NODENAME", "n1\n", 0},
		{"-N1 -r0 -I --mem 400", "echo $SLURMD_NODENAME", "n1\n", 0},
		{"-N1 -r1 --mem 600", "echo $SLURMD_NODENAME", "n2\n", 0},
		{"-w n1 --mem 0", "", "", 0},
		{"-w n1 --mem 600 --overlap", "", "", 0},
		{"-w n1 --mem 2G", "", "Memory required by task is not available", 0},
		{"-w n2 --mem 10", "(" + fill + "sleep 999; :)", "n2: task 0: Out Of Memory", 1},
		{"-w n2 --mem 100", fill + "for i in {1..8}; do (sleep 2; :) & done; wait", "", 0}, // The subshells share their pages.
	} {
		if out, code := srun(c.options, c.script, ""); code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("srun %s: exit %d with\n%s\nwant %d with\n%s", c.options, code, out, c.code, c.want)
		}
	}
	srun("-w n1", "touch go", "")
	if out, code := srun("-w n1 --mem 1G", "", ""); code != 0 {
		t.Errorf("a step that needs the released memory: exit %d with %s", code, out)
	}
	first.Wait()
}

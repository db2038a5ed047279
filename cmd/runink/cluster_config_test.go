package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/tools/testenv"
)

// commandCase is a command line with its exit code, and a regular expression for its output with single spaces.
type commandCase struct {
	line   string
	status int
	want   string
}

func runCases(t *testing.T, cases ...commandCase) {
	t.Helper()
	for _, tc := range cases {
		out, stderr, status := runink(t, "", strings.Fields(tc.line)...)
		got := strings.Join(strings.Fields(out+stderr), " ")
		if status != tc.status || !regexp.MustCompile(tc.want).MatchString(got) {
			t.Fatalf("%s exited with %d, want %d and %q:\n%s", tc.line, status, tc.status, tc.want, out+stderr)
		}
	}
}

func TestExportDiffApply(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := startRealCluster(t)
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	mustCLI(t, "", "qos", "put", "long", "--max-time", "48h")
	exported := mustCLI(t, "", "cluster", "export")
	write(exported)
	runCases(t, commandCase{"cluster diff --prune " + file, 0, "^no changes$"})

	write(strings.Replace(exported, "max_time_seconds: 2d", "max_time_seconds: -5", 1))
	runCases(t, commandCase{"cluster apply " + file, clibase.ExitUsage, `cluster.yaml:\d+:7: .*site.qos\[0\].max_time_seconds`})

	write(strings.Replace(exported, "max_time_seconds: 2d", "max_time_seconds: 3d", 1))
	runCases(t, commandCase{"qos set long --tier 2", 0, "tier 2 48h"}, commandCase{"cluster apply " + file, clibase.ExitConflict, "changes in site.qos"})
	out, _, _ := runink(t, "", "cluster", "diff", file)
	id := regexp.MustCompile(`--expect (\w+)`).FindStringSubmatch(out)
	if id == nil {
		t.Fatalf("the diff does not offer --expect:\n%s", out)
	}
	runCases(t,
		commandCase{"cluster apply " + file + " --expect " + id[1], 0, `^change site.qos long name: long - class: - tier: 2 - max_time_seconds: 2d \+ max_time_seconds: 3d applied 1 change$`},
		commandCase{"licence put matlab --count 1", 0, ""},
		commandCase{"cluster diff " + file, 0, "^no changes notice: --prune would delete 1 of site.licences: matlab$"},
		commandCase{"node label n1 rack=a", 0, ""},
		commandCase{"cluster diff " + file, 0, "--prune would delete 1 of node_labels: n1/rack"},
		commandCase{"cluster export --only site.nothing", clibase.ExitUsage, "unknown section"},
	)
	if _, _, status := c.run("cluster", "diff", "--prune", file); status != clibase.ExitDifferent {
		t.Errorf("a diff with changes exited with %d", status)
	}
}

func TestSetKeepsOtherSettings(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	startRealCluster(t)
	runCases(t,
		commandCase{"herd put lab --cpu 4 --memory 8Gi --resource gpu=8 --stored 1Gi", 0, ""},
		commandCase{"herd set lab --cpu 8", 0, "0 of 8 0 of 8Gi 0 of unlimited .*gpu.*8.* of 1Gi$"},
		commandCase{"herd set lab --memory 0 --disk 2Gi --stored 3Gi --resource gpu=2", 0, "0 of 8 0 of unlimited 0 of 2Gi .*gpu.*2.* of 3Gi$"},
		commandCase{"herd set lab", clibase.ExitUsage, "no setting was given"},
		commandCase{"herd set absent --cpu 1", clibase.ExitNotFound, `herd "absent" not found`},
		commandCase{"qos put long --max-time 5d", 0, "120h"},
		commandCase{"qos set long --max-time 1-12:00:00", 0, "36h"},
		commandCase{"qos set long --max-time 30", clibase.ExitUsage, "expected a duration"},
		commandCase{"partition put cpu --nodes-with cpu --default", 0, ""},
		commandCase{"partition put gpu --nodes-with gpu --max-time 2h --herds lab --tier 3 --memory-per-cpu 2Gi --forward", 0, ""},
		commandCase{"partition set gpu --forward=false -o json", 0, `"max_time_seconds": "7200", "memory_per_cpu": "2147483648".*"lab".*"tier": "3".*"forward": false`},
		commandCase{"partition set gpu --forward --priority 5 --default -o json", 0, `"is_default": true.*"priority": "5", "tier": "3".*"forward": true`},
		commandCase{"partition list", 0, "cpu cpu false"},
		commandCase{"partition set gpu --default-time 3h", clibase.ExitUsage, "the default time limit exceeds the maximum"},
		commandCase{"partition put gpu --nodes-with gpu -o json", 0, `"forward": true`},
		commandCase{"partition put gpu --nodes-with gpu --forward=false -o json", 0, `"forward": false`},
		commandCase{"partition put new --nodes-with new -o json", 0, `"forward": false`},
		commandCase{"priority --age 7", 0, "HALF-LIFE 7 "},
		commandCase{"priority --fair-share 9", 0, "HALF-LIFE 7 9 "},
		commandCase{"priority --half-life 0", clibase.ExitUsage, "greater than 0"},
		commandCase{"slurm --release 24.11", 0, "24.11 1 "},
		commandCase{"slurm --first-job-id 50", 0, "24.11 50 "},
		commandCase{"slurm --forward-to /opt/slurm", clibase.ExitUsage, "forwarding needs job IDs above"},
		commandCase{"slurm --release= --first-job-id 0", 0, "22.05 1 "},
		commandCase{"partition set gpu", clibase.ExitUsage, "no setting was given"},
		commandCase{"partition set tpu --down", clibase.ExitNotFound, `partition "tpu" not found`},
		commandCase{"user put ada --uid 2001 --gid 2000 --herds lab --home /u/ada --max-jobs 4", 0, ""},
		commandCase{"user set ada --max-running gpu=2", 0, "/u/ada - lab gpu=2,jobs=4$"},
		commandCase{"mount put data --at /data --herds lab", 0, ""},
		commandCase{"mount set data --read-only", 0, "/data host true lab$"},
		commandCase{"budget put lab --cpu-hours 10 --gpu-hours 2 --used-cpu-hours 4", 0, ""},
		commandCase{"budget set lab --gpu-hours 3", 0, "lab 10.00 4.00 3.00"},
		commandCase{"budget set lab --used-cpu-hours 0", 0, "lab 10.00 0.00 3.00"},
		commandCase{"submit-filter put f --when gpus>0 --set partition=gpu", 0, ""},
		commandCase{"submit-filter set f --message moved", 0, "partition=gpu moved$"},
		commandCase{"submit-filter set f --reject", 0, "reject moved$"},
		commandCase{"submit-filter put f --when gpus>0", clibase.ExitUsage, "exactly one of"},
		commandCase{"reservation put r --nodes n1 --start 2100-01-01T00:00:00Z --duration 1h --maintenance", 0, ""},
		commandCase{"reservation set r --duration 2h -o json", 0, `"start": "4102444800", "end": "4102452000"`},
		commandCase{"reservation set r --start 2100-01-01T01:00:00Z -o json", 0, `"start": "4102448400", "end": "4102455600"`},
	)
}

// A new flag of a put command must also work with set.
func TestEveryFlagOfSetHasAField(t *testing.T) {
	records := map[string]proto.Message{
		"user": &v1.User{}, "mount": &v1.Mount{}, "partition": &v1.Partition{}, "job-account": &v1.JobAccount{}, "qos": &v1.QOS{},
		"budget": &v1.Budget{}, "submit-filter": &v1.SubmitFilter{}, "licence": &v1.Licence{}, "reservation": &v1.Reservation{},
	}
	check := func(set *cobra.Command, record proto.Message) {
		set.Flags().VisitAll(func(f *pflag.Flag) {
			if isSettingFlag(set, f) && fieldOfFlag(record.ProtoReflect().Descriptor(), f) == nil {
				t.Errorf("%s --%s: no field has that name; call setsField", set.CommandPath(), f.Name)
			}
		})
	}
	for _, parent := range newRootCmd().Commands() {
		for _, c := range parent.Commands() {
			if c.Annotations[putFlagsAnnotation] != "" {
				check(c, records[parent.Name()])
			}
		}
	}
}

func TestNodeCommandsTakeHostLists(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	startRealCluster(t)
	runCases(t,
		commandCase{"node drain n[1-3] --reason x", clibase.ExitNotFound, `not found: n\[2-3\]`},
		commandCase{"node label n1,n2 a=b", clibase.ExitNotFound, "not found: n2"},
		commandCase{"node remove n[1-2]", clibase.ExitNotFound, "not found: n2"},
		commandCase{"node power off n[1-2] --force", clibase.ExitNotFound, "no registered BMC"},
		commandCase{"node hardware n[1-2]", clibase.ExitNotFound, "not found: n2"},
		commandCase{"node hardware n[1]", 0, "^==> n1 <== machine"},
		commandCase{"node support n[1] --to all.tar.gz", clibase.ExitUsage, "--to needs a single node"},
		commandCase{"node drain n[2-1] --reason x", clibase.ExitUsage, "not a list of nodes"},
		commandCase{"node get n1 -o json", 0, `^{ "name": "n1".*"cordoned": false.*"labels": { "node": "n1" }`},
		commandCase{"node drain n[1],n1 --reason x -o json", 0, `^{ "nodes": .*"cordoned": true`},
		commandCase{"node resume n[1] -o json", 0, `"cordoned": false`},
	)
}

package slurmconf

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/text/encoding/unicode"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

var update = flag.Bool("update", false, "write testdata/plan.txt")

// planOf translates the files in testdata, after passing each through edit.
func planOf(edit func(name, text string) string) (string, error) {
	read := func(name string) ([]byte, error) {
		data, err := fs.ReadFile(os.DirFS("testdata"), name)
		return []byte(edit(name, string(data))), err
	}
	p, err := translate(read, Files{"slurm.conf", []string{"cluster.cfg", "qos.txt"}, "passwd", "group"}, Cluster{
		Herds: []string{"teaching", "analytics"},
		Nodes: []*v1.Node{{Name: "n1", Labels: map[string]string{"partition-gpu": "true", "avx2": "true"}}, {Name: "g01"}, {Name: "other"}},
		Site: &v1.Site{
			Users:      []*v1.User{{Name: "bob", Uid: 2002, Herds: []string{"analytics"}}},
			Partitions: []*v1.Partition{{Name: "batch", MilliCpu: 500, Down: true}},
		},
	})
	if err != nil {
		return "", err
	}
	var out strings.Builder
	for _, f := range p.Report {
		fmt.Fprintf(&out, "%s %s %s: %s\n", f.Place, map[bool]string{true: "+", false: "-"}[f.Taken], f.Setting, f.Result)
	}
	for _, part := range []any{p.Herds, p.Labels, p.Site.Partitions, p.Site.Accounts, p.Site.Users, p.Site.Qos, p.Site.Licences, p.Site.Priority} {
		text, err := json.Marshal(part)
		if err != nil {
			return "", err
		}
		fmt.Fprintln(&out, strings.ReplaceAll(string(text), `},{"name"`, "},\n {\"name\""))
	}
	return out.String(), nil
}

func TestPlan(t *testing.T) {
	got, err := planOf(func(_, text string) string { return text })
	if *update {
		err = errors.Join(err, os.WriteFile("testdata/plan.txt", []byte(got), 0o644))
	}
	want, readErr := os.ReadFile("testdata/plan.txt")
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Fatal(diff)
	}
	for name, save := range map[string]func(string) string{
		"DOS line breaks":  strings.NewReplacer("\n", "\r\n").Replace,
		"Mac line breaks":  strings.NewReplacer("\n", "\r").Replace,
		"spaces and tabs":  strings.NewReplacer("\n", " \t\n\t").Replace,
		"no final newline": strings.TrimSpace,
		"byte order mark":  func(text string) string { return "\ufeff" + text },
		"Latin-1 comments": strings.NewReplacer("# ", "# \xe9").Replace,
		"UTF-16": func(text string) string {
			text, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
			if err != nil {
				t.Fatal(err)
			}
			return text
		},
	} {
		if other, err := planOf(func(_, text string) string { return save(text) }); err != nil || other != got {
			t.Errorf("%s: error %v, plan diff (-want +got):\n%s", name, err, cmp.Diff(got, other))
		}
	}
}

func TestSlurmdTimeout(t *testing.T) {
	for _, tc := range []struct {
		line    string
		cluster Cluster
		want    int64
	}{
		{"SlurmdTimeout=600", Cluster{StateVersion: 5}, 600},
		{"slurmdtimeout=0", Cluster{StateVersion: 5}, 3650 * 86400},
		{"", Cluster{StateVersion: 5}, 0},
		{"SlurmdTimeout=600", Cluster{StateVersion: 4}, 0},
	} {
		read := func(string) ([]byte, error) {
			return []byte("NodeName=n1\nPartitionName=batch Nodes=n1\n" + tc.line), nil
		}
		p, err := translate(read, Files{"slurm.conf", nil, "", ""}, tc.cluster)
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Site.Partitions[0].OutageTimeoutSeconds; got != tc.want {
			t.Errorf("%q at state version %d: the timeout is %d, want %d", tc.line, tc.cluster.StateVersion, got, tc.want)
		}
	}
}

func TestErrorsIncludeFileAndLine(t *testing.T) {
	for _, tc := range [][3]string{
		{"MaxTime=2-00:00:00", "MaxTime=2days", "slurm.conf:15: MaxTime=2days: expected minutes"},
		{"Default=YES", "Default=sure", "slurm.conf:16: Default=sure: expected one of"},
		{"Nodes=n[1-3]", "Nodes=n[1-4]", "slurm.conf:16: node n4 is not defined by any NodeName line"},
		{"NodeName=n[1-3]", "NodeName=n[3-1]", "prod-nodes.conf:2: NodeName=n[3-1]"},
		{`"a100,ib"`, `"a100,ib`, "prod-nodes.conf:3: the value of Features has no closing quote"},
		{"%c-nodes", "typo", "slurm.conf:13: open typo.conf"},
		{"%c-nodes", "slurm", "slurm.conf:13: more than 200 files"},
		{"PartitionName=staff", "PartitionName=gpu", "slurm.conf:19: partition gpu is defined twice"},
		{"PriorityTier=10", "PriorityTier=70000", "slurm.conf:18: PartitionName=gpu: validation error"},
		{"PreemptMode=OFF", "PreemptMode=reqeue", "slurm.conf:18: PreemptMode=reqeue: expected one of"},
		{"matlab:10", "matlab:ten", "slurm.conf:5: Licenses=ten: expected a whole number"},
		{"ClusterName=prod", "cluster prod", "slurm.conf:2: expected Key=Value"},
		{"Parent - 'science'", "Parent - 'sceince'", "cluster.cfg:9: account sceince is not defined on an earlier line"},
		{"Account - 'teaching'", "Account - 'gene-lab'", "cluster.cfg:10: accounts gene-lab and gene_lab would both become"},
		{"User - 'gone'", "User - 'gone", "cluster.cfg:17: the line has no name, or has an unterminated quote"},
		{"||4", "|4", "qos.txt:2: the line has 9 columns"},
		{"2002:2000", "2002", "passwd:3: expected 7 colon-separated fields"},
	} {
		_, err := planOf(func(_, text string) string { return strings.Replace(text, tc[0], tc[1], 1) })
		if !errors.Is(err, errs.Invalid) || !strings.HasPrefix(err.Error(), tc[2]) {
			t.Errorf("%s: got %v, want %s", tc[1], err, tc[2])
		}
	}
}

func FuzzTranslate(f *testing.F) {
	for _, name := range []string{"slurm.conf", "prod-nodes.conf", "cluster.cfg", "qos.txt", "passwd"} {
		text, err := os.ReadFile("testdata/" + name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(name, string(text))
	}
	f.Fuzz(func(t *testing.T, file, content string) {
		_, err := planOf(func(name, text string) string {
			if name == file {
				return content
			}
			return text
		})
		if err != nil && !errors.Is(err, errs.Invalid) {
			t.Errorf("got %v, want an Invalid error", err)
		}
	})
}

func TestBudgets(t *testing.T) {
	files := map[string]string{
		"conf": "PriorityDecayHalfLife=14-0\nPriorityUsageResetPeriod=MONTHLY\n", "passwd": "ada:x:2001:100::/home/ada:/bin/sh\n",
		"dump": "QOS - 'long':Flags='NoDecay':GrpTRESMins=cpu=3\nParent - 'root'\nAccount - 'my_lab':GrpTRESMins=cpu=2,gres/gpu=0,billing=5\n" +
			"Parent - 'my_lab'\nUser - 'ada':GrpTRESMins=cpu=-1,gres/gpu=1\n",
	}
	p, err := translate(func(name string) ([]byte, error) { return []byte(files[name]), nil }, Files{Conf: "conf", Dumps: []string{"dump"}, Passwd: "passwd", Group: "group"}, Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	const decay = `"period":"monthly","half_life_seconds":1209600}`
	const want = `[{"name":"qos=long","cpu_seconds":180},{"name":"my-lab","cpu_seconds":120,"gpu_seconds":0,` + decay + `,{"name":"ada@my-lab","gpu_seconds":60,` + decay + `]`
	if got, err := json.Marshal(p.Site.Budgets); err != nil || string(got) != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
	if report := fmt.Sprintf("%#v", p.Report); !strings.Contains(report, "billing=5: budgets count only") {
		t.Errorf("the report omits the skipped limit: %s", report)
	}
}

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
	p, err := translate(read, Files{Conf: "slurm.conf", Dumps: []string{"cluster.cfg", "qos.txt", "usage.txt"}, Passwd: "passwd", Group: "group"}, Cluster{
		Herds: []string{"teaching", "analytics"},
		Nodes: []*v1.Node{{Name: "n1", Labels: map[string]string{"partition-gpu": "true", "avx2": "true"}}, {Name: "g01"}, {Name: "big"}, {Name: "other"}},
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
		fmt.Fprintf(&out, "%s %s %s: %s\n", f.Place, map[Effect]string{Imported: "+", Differs: "-", Irrelevant: "."}[f.Effect], f.Setting, f.Result)
	}
	for _, part := range []any{p.Herds, p.Labels, p.Site.Partitions, p.Site.Accounts, p.Site.Users, p.Site.Qos, p.Site.Licences, p.Site.Priority, p.Site.Groups, p.Site.Slurm, p.Usage} {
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
		line string
		want int64
	}{
		{"SlurmdTimeout=600", 600},
		{"slurmdtimeout=0", 3650 * 86400},
		{"", 0},
	} {
		read := readFrom(map[string]string{"slurm.conf": "NodeName=n1\nPartitionName=batch Nodes=n1\n" + tc.line})
		p, err := translate(read, Files{Conf: "slurm.conf"}, Cluster{})
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Site.Partitions[0].OutageTimeoutSeconds; got != tc.want {
			t.Errorf("%q: the timeout is %d, want %d", tc.line, got, tc.want)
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
		{"Account - 'teaching'", "Account - 'Gene_Lab'", "cluster.cfg:10: account gene_lab is defined twice"},
		{"nvidia[1-2]", "nvidia[2-1]", "gres.conf:3: File=/dev/nvidia[2-1]"},
		{"|86400|", "|1e5|", "usage.txt:4: RawUsage=1e5: expected a whole number"},
		{"Except=MEMLOCK", "Except=MEMLOK", "slurm.conf:21: PropagateResourceLimitsExcept=MEMLOK: expected ALL"},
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
	for _, name := range []string{"slurm.conf", "prod-nodes.conf", "cluster.cfg", "qos.txt", "passwd", "gres.conf", "usage.txt"} {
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

func readFrom(files map[string]string) func(string) ([]byte, error) {
	return func(name string) ([]byte, error) {
		if text, ok := files[name]; ok {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	}
}

func TestSettingsThatSlurmLacks(t *testing.T) {
	read := readFrom(map[string]string{"slurm.conf": "NodeName=n1\nPartitionName=old Nodes=n1\nPartitionName=new Nodes=n1 RootOnly=YES\n"})
	site := &v1.Site{
		Slurm:      &v1.SlurmSettings{ForwardTo: "/opt/slurm/bin"},
		Partitions: []*v1.Partition{{Name: "old", Forward: true, MemoryPerCpu: 1 << 30, MilliCpu: 1000, HostProfile: &v1.HostProfile{}, Rules: &v1.PartitionRules{Closed: true}}},
	}
	p, err := translate(read, Files{Conf: "slurm.conf"}, Cluster{Site: site})
	if err != nil {
		t.Fatal(err)
	}
	if old, added := p.Site.Partitions[0], p.Site.Partitions[1]; !old.Forward || old.HostProfile == nil || old.Rules == nil || old.Rules.Closed || !added.Forward {
		t.Errorf("got %v and %v, want both forwarded, and the rules of the first removed", old, added)
	}
}

func TestSystemGroupsAreNotRegistered(t *testing.T) {
	read := readFrom(map[string]string{
		"conf":   "NodeName=n1\nPartitionName=staff Nodes=n1 AllowGroups=wheel\nPartitionName=mixed Nodes=n1 AllowGroups=slurm,lab\n",
		"dump":   "Parent - 'root'\nAccount - 'lab'\nParent - 'lab'\nUser - 'ada'\n",
		"passwd": "ada:x:2001:2000::/home/ada:/bin/sh\n",
		"group":  "wheel:x:10:ada\nrender:x:105:ada\nlibvirt:x:120:ada\nslurm:x:990:\nlab:x:2000:\n",
	})
	p, err := translate(read, Files{Conf: "conf", Dumps: []string{"dump"}, Passwd: "passwd", Group: "group"}, Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(p.Site.Partitions[0].Rules.AllowGroups, p.Site.Partitions[1].Rules.AllowGroups, p.Site.Users[0].Groups)
	for _, g := range p.Site.Groups {
		got += " " + g.Name
	}
	if want := "[10] [990 lab] [10 105 120] render lab"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, want := range []string{"system group wheel", "system group slurm", "system groups wheel, libvirt"} {
		if report := fmt.Sprintf("%#v", p.Report); !strings.Contains(report, want) {
			t.Errorf("the report lacks %q: %s", want, report)
		}
	}
}

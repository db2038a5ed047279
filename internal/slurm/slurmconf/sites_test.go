package slurmconf

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
)

// directory is a NameService that ignores case and adds a domain, as SSSD can.
type directory struct{}

func (directory) Users(names []string) (map[string]*v1.User, error) {
	many := make([]uint32, 130)
	for i := range many {
		many[i] = uint32(4000 + i)
	}
	known := map[string]*v1.User{
		"ada": {Uid: 2001}, "bob": {Uid: 2002, Groups: []uint32{3000, 3000000000}}, "big": {Uid: 3000000000}, "many": {Uid: 2004, Groups: many},
	}
	found := map[string]*v1.User{}
	for _, name := range names {
		if u := proto.CloneOf(known[strings.ToLower(name)]); u != nil {
			u.Name, u.Gid, u.Home = strings.ToLower(name)+"@ad", 2000, "/home"
			found[name] = u
		}
	}
	return found, nil
}

func (directory) Groups(keys []string) (map[string]*v1.Group, error) {
	found := map[string]*v1.Group{}
	for _, key := range keys {
		if strings.EqualFold(key, "domain users") {
			found[key] = &v1.Group{Name: "domain users@ad", Gid: 2000}
		}
	}
	return found, nil
}

func gpuNode(labels map[string]string, types ...string) Cluster {
	n := &v1.Node{Name: "n1", Labels: labels, Capacity: &v1.Resources{Memory: 8 << 30, Named: map[string]int64{"gpu": int64(len(types))}}}
	for _, kind := range types {
		n.Capacity.Named["gpu/"+kind]++
	}
	return Cluster{Nodes: []*v1.Node{n}}
}

// Each case looks for texts in the error, or in the plan as JSON. A text that begins with ! must be absent.
func TestUnusualSites(t *testing.T) {
	const lab = "Parent - 'root'\nAccount - 'lab'\nParent - 'lab'\n"
	moved := Cluster{
		Nodes: []*v1.Node{{Name: "n1", Labels: map[string]string{"partition-gpu": "true"}}, {Name: "n2"}},
		Site:  &v1.Site{Slurm: &v1.SlurmSettings{ForwardTo: "/usr/bin"}, Partitions: []*v1.Partition{{Name: "gpu", Selector: "partition-gpu", IsDefault: true}}},
	}
	for name, tc := range map[string]struct {
		conf, gres, dump, usage string
		cluster                 Cluster
		want                    []string
	}{
		"a moved partition only gains nodes": {
			conf: "NodeName=n[1-2]\nPartitionName=gpu Nodes=n2 Hidden=YES State=DRAIN\nPartitionName=cpu Default=YES\nLicenses=a:4", cluster: moved,
			want: []string{`"name":"n2","set":{"partition-gpu":"true"}`, `!"remove"`, `{"name":"gpu","selector":"partition-gpu","is_default":true}`, `!"partition-cpu","is_default"`, "it has moved", "each hand out"},
		},
		"Slurm's default replaces one that was never Slurm's": {
			conf: "PartitionName=cpu Default=YES", want: []string{`"partition-cpu","is_default"`},
			cluster: Cluster{Site: &v1.Site{Slurm: moved.Site.Slurm, Partitions: []*v1.Partition{{Name: "trial", Selector: "pool", IsDefault: true}}}},
		},
		"usage of QOS": {
			usage: qosUsageTitle + "\nAssociation Records\n GrpTRESMins=cpu=N(9)\nQOS Records\nQOS=long(2)\n GrpTRES=cpu=N(8)\n GrpTRESMins=cpu=1000(3),mem=N(7),gres/gpu=N(1)\n" +
				"QOS=short(3) GrpTRESMins=cpu=N(2)",
			want: []string{`"Usage":[{"name":"qos=long","cpu_seconds":180,"gpu_seconds":60},{"name":"qos=short","cpu_seconds":120}]`},
		},
		"limits and flags that change behaviour": {
			conf: "MaxJobCount=10\nMaxStepCount=5\nMaxTasksPerNode=4\nSelectTypeParameters=CR_Core_Memory,CR_ONE_TASK_PER_CORE\nPartitionName=a",
			want: []string{"!Slurm's daemons", "!no such setting", "have no effect: CR_ONE_TASK_PER_CORE"},
		},
		"forwarded displays and completion programs": {
			conf: "PrologFlags=Contain,X11\nJobCompType=jobcomp/script\nPartitionName=a", want: []string{"--x11 is refused", "told of finished jobs"},
		},
		"only associations are enforced": {conf: "AccountingStorageEnforce=associations\nPartitionName=a", want: []string{"may refuse more jobs", "!Slurm's daemons"}},
		"everything is enforced":         {conf: "AccountingStorageEnforce=safe,qos\nPartitionName=a", want: []string{"!may refuse more jobs", "!needs an account"}},
		"no usable default QOS":          {dump: "Parent - 'root'\nAccount - 'lab':QOS='high,low'", want: []string{"gets high instead of being refused"}},
		"usage without QOS":              {usage: qosUsageTitle + "\nUser Records", want: []string{"usage: the file has no QOS"}},
		"the last default counts": {
			conf: "PartitionName=DEFAULT Default=YES\nPartitionName=a\nPartitionName=b\nPartitionName=c Default=NO",
			want: []string{`!"partition-a","is_default"`, `"partition-b","is_default"`, `!"partition-c","is_default"`},
		},
		"names of nodes": {
			conf: "NodeName=rack[0-1]_B1,login.lab\nPartitionName=p Nodes=rack1_B1 AllocNodes=login.lab",
			want: []string{`"rack1-b1":{"partition-p":"true"}`, `"submit_hosts":["login-lab"]`, "join these nodes as rack0-b1,rack1-b1,login-lab"},
		},
		"nodes that get one name": {conf: "NodeName=a_1\nNodeName=A-1", want: []string{"slurm.conf:2: node a-1 is defined twice"}},
		"an empty file":           {conf: "# nothing", want: []string{"slurm.conf: the file has no settings"}},
		"a node without a name":   {conf: "NodeName= CPUs=4", want: []string{"slurm.conf:1: NodeName has no value"}},
		"a GPU without a name":    {conf: "NodeName=n1", gres: `NodeName="n1 Name=gpu"`, want: []string{"gres.conf:1: the line has neither"}},
		"a row without a name":    {usage: "Account|User|RawUsage\n-|-|-\n||\n|ada|5", want: []string{"usage:4: the column Account is empty"}},
		"memory kept for the host": {
			conf: "NodeName=n1 RealMemory=4000", cluster: gpuNode(nil), want: []string{`"differs","setting":"RealMemory=4000"`},
		},
		"limits of 0": {
			conf: "PartitionName=p MaxNodes=0", dump: "QOS - 'hold':MaxJobsPerUser=0:MaxWallDurationPerJob=00:00:00\n" + lab + "User - 'ada':MaxJobs=0",
			want: []string{`"differs","setting":"MaxNodes=0"`, `"differs","setting":"MaxJobsPerUser=0"`, `"differs","setting":"MaxWallDurationPerJob`, "user ada is not added to herd lab", `!"users"`},
		},
		"large numbers": {
			dump: "Parent - 'root'\nAccount - 'a':Fairshare=5000000:GrpTRESMins=cpu=6000000000\nAccount - 'b':Fairshare=100\nParent - 'b'\nUser - 'ada':Fairshare=100",
			want: []string{`{"name":"a","shares":1000000}`, `{"name":"b","shares":20}`, `"herds":["b"],"shares":100`, `"cpu_seconds":360000000000`},
		},
		"job limits are inherited and added": {
			dump: "Cluster - 'c':MaxSubmitJobs=50\nParent - 'root'\nAccount - 'a':MaxJobs=3\nAccount - 'b'\nParent - 'a'\nUser - 'ada':MaxSubmitJobs=7\nUser - 'bob'\nParent - 'b'\nUser - 'bob'",
			want: []string{`"herds":["a"],"limits":{"jobs":3,"submitted":7}`, `"herds":["a","b"],"limits":{"submitted":100}`},
		},
		"the name service's spellings": {
			conf: `PartitionName=GPU AllowGroups="Domain Users,absent"`, dump: lab + "User - 'ada':Partition='gpu'", usage: "Account|User|RawUsage\nlab|ada|5",
			want: []string{`"allow_groups":["domain users@ad","absent"]`, `{"name":"ada@ad","uid"`, `"partition":"GPU"`, `"name":"ada@ad@lab"`, `absent\" is unknown`},
		},
		"users whom the cluster cannot store": {
			dump: lab + "User - 'big'\nUser - 'many'\nUser - 'bob'",
			want: []string{`!"name":"big`, `!"name":"many`, "less than 2147483648", "no more than 128", `"groups":[3000],`, "groups [3000000000]"},
		},
		"a recorded user with many groups": {
			dump: lab + "User - 'many'", cluster: Cluster{Site: &v1.Site{Users: []*v1.User{{Name: "many", Uid: 2004, Gid: 2000, Home: "/h", Groups: []uint32{4001}}}}},
			want: []string{`{"name":"many","uid":2004,"gid":2000,"groups":[4001],"home":"/h","herds":["lab"]}`},
		},
		"MIG with the driver's names": {
			conf: "NodeName=n1 Gres=gpu:nvidia_h100_80gb_hbm3:1,gpu:nvidia_h100_80gb_hbm3_4g.40gb:1", gres: "AutoDetect=nvml", cluster: gpuNode(nil, "h100", "h100_4g.40gb"),
			want: []string{`"slurm:gpu-type:h100":"nvidia_h100_80gb_hbm3"`, `"slurm:gpu-type:h100_4g.40gb":"nvidia_h100_80gb_hbm3_4g.40gb"`},
		},
		"MIG with other memory sizes": {
			conf: "NodeName=n1 Gres=gpu:1g.10gb:1,gpu:1g.20gb:1,gpu:3g.39gb:1", cluster: gpuNode(nil, "a100_1g.10gb", "a100_1g.20gb", "a100_3g.40gb"),
			want: []string{`a100_1g.10gb":"1g.10gb"`, `a100_1g.20gb":"1g.20gb"`, `a100_3g.40gb":"3g.39gb"`},
		},
		"two models, imported again": {
			conf: "NodeName=n1 Gres=gpu:rtx_2080_ti:1,gpu:V100S:1", cluster: gpuNode(map[string]string{"slurm:gpu-type:rtx2080": "rtx_2080_ti", "slurm:gpu-type:v100": "V100S"}, "rtx_2080_ti", "V100S"),
			want: []string{`"Labels":null`, "new names for the types"},
		},
		"types that do not fit": {
			conf: "NodeName=n1 Gres=gpu:fast:1,gpu:slow:1", cluster: gpuNode(nil, "a100", "t4"), want: []string{"!slurm:gpu", "keep the types"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			files, contents := Files{NameService: directory{}}, map[string]string{"slurm.conf": tc.conf, "gres.conf": tc.gres, "dump": tc.dump, "usage": tc.usage}
			if tc.conf != "" {
				files.Conf = "slurm.conf"
			}
			for _, name := range []string{"dump", "usage"} {
				if contents[name] != "" {
					files.Dumps = append(files.Dumps, name)
				}
			}
			plan, err := translate(readFrom(contents), files, tc.cluster)
			got := fmt.Sprint(err)
			if err == nil {
				data, err := json.Marshal(plan)
				if err != nil {
					t.Fatal(err)
				}
				got = string(data)
			}
			for _, want := range tc.want {
				if text, isAbsent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == isAbsent {
					t.Errorf("want %s, got %s", want, got)
				}
			}
		})
	}
}

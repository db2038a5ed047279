package forward

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/internal/slurm/cmdline"
)

func invocation(name string, args ...string) *Invocation {
	v := &Invocation{Process: &cmdline.Process{Name: name, Stderr: io.Discard}, Args: args}
	v.Queries = Queries{Compare: strings.Compare, QueueFormat: func(*cmdline.Options) string { return "%i" }}
	v.Command.Options = cmdline.Syntax{Supported: "jobs|j= noheader|h json? sort|S= signal|s= format|o= nodelist|w= clusters|M= partition|p=", InOrder: name == "srun"}
	v.line = v.Scan(v.Command.Options, args)
	return v
}

// The merged table is the one that a single system would print for all rows.
func TestMergeAlignsColumns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		titles := []string{"PARTITION", "N", "STATE"}
		alignRight := rapid.SliceOfN(rapid.Bool(), 3, 3).Draw(t, "right")
		rows := rapid.SliceOfN(rapid.SliceOfN(rapid.StringMatching(`[a-z]{1,14}`), 3, 3), 0, 4)
		render := func(rows [][]string) (text string) {
			rows = append([][]string{titles}, rows...)
			for _, row := range rows {
				for i, cell := range row {
					width := 0
					for _, other := range rows {
						width = max(width, len(other[i]))
					}
					if !alignRight[i] {
						width = -width
					}
					text += fmt.Sprintf("%*s ", width, cell)
				}
				text += "end\n"
			}
			return text
		}
		theirs, ours := rows.Draw(t, "theirs"), rows.Draw(t, "ours")
		got, err := invocation("sinfo").merge(render(theirs), render(ours), nil)
		if want := render(append(theirs, ours...)); err != nil || got != want {
			t.Fatalf("got\n%s%v\nwant\n%s", got, err, want)
		}
	})
}

func TestMerge(t *testing.T) {
	const date = "Sun Jan  3 06:00:01 2027\n"
	for _, tt := range []struct{ line, theirs, ours, want string }{
		{"squeue -h", "R\n", "R\n", "R\nR\n"},
		{"squeue -h", "CLUSTER: lab\n1\n", "CLUSTER: lab\n2\n", "CLUSTER: lab\n1\n2\n"},
		{"squeue", date + "ID\n1\n", strings.Replace(date, "01", "02", 1) + "ID\n2\n", date + "ID\n1\n2\n"},
		{"squeue", "", "ID\n2\n", "ID\n2\n"},
		{"sacct", "ID \n-- \n1  \n", "ID \n-- \n2  \n", "ID \n-- \n1  \n2  \n"},
		{"sacct", "A B\n1 1\n", "A\n2\n", "A B\n1 1\nA\n2\n"},
		{"sinfo -o %N,%7R,", "LIST,PART   ,\nn[1-5],cpu    ,\n", "LIST,PART   ,\nn6,gpu    ,\n", "LIST,PART   ,\nn[1-5],cpu    ,\nn6,gpu    ,\n"},
		{"sinfo -o %#P|", "P   |\ncpu |\n", "P     |\nlarge |\n", "P     |\ncpu   |\nlarge |\n"},
		{"sprio", "A B\n", "A\n2\n", "A\n2\n"},
		{"sprio", "A B\n1 1\n", "A\n", "A B\n1 1\n"},
		{"scontrol", "No jobs in the system\n", "JobId=2\n", "JobId=2\n"},
		{"scontrol", "No jobs in the system\n", "No jobs in the system\n", "No jobs in the system\n"},
		{"scontrol", "NodeName=c1 A\n   B\n\nNodeName=g1 old\n   B\n\n", "NodeName=g1 new\n\n", "NodeName=c1 A\n   B\n\nNodeName=g1 new\n\n"},
		{"scontrol", "PartitionName=cpu S\nPartitionName=gpu S\n", "PartitionName=cpu R\nPartitionName=gpu R\n", "PartitionName=cpu S\nPartitionName=gpu R\n"},
		{"scontrol", "LicenseName=x\n", "LicenseName=x\n", "LicenseName=x\nLicenseName=x\n"},
		{"scontrol --json", `{"nodes":[{"name":"g1","old":1}]}`, `{"nodes":[{"name":"g1"}]}`, "{\n  \"nodes\": [\n    {\n      \"name\": \"g1\"\n    }\n  ]\n}\n"},
		{"squeue -S i", "", "I~:~ID\n2~:~2\n", "ID\n2\n"},
		{"squeue --json", `{"jobs":[1],"meta":0}`, `{"jobs":[2],"errors":[],"meta":1}`, "{\n  \"jobs\": [\n    1,\n    2\n  ],\n  \"meta\": 0\n}\n"},
		{"squeue -S -l,m", "L~:~M~:~ID\n1:00:00~:~2G~:~1\n5:00~:~1G~:~2\n", "L~:~M~:~ID\n1:00:00~:~500M~:~3\n59:00~:~1G~:~4\n", "ID\n3\n1\n4\n2\n"},
	} {
		words := strings.Fields(tt.line)
		v := invocation(words[0], words[1:]...)
		v.settings.OwnPartitions = []string{"gpu"}
		r := v.toBoth()
		if got, err := v.merge(tt.theirs, tt.ours, v.takeOverFormat(&r)); got != tt.want || err != nil {
			t.Errorf("%s of %q and %q: got %q and %v, want %q", tt.line, tt.theirs, tt.ours, got, err, tt.want)
		}
	}
}

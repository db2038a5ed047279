package forward

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/internal/slurm/job/notation"
)

type modelNode struct{ name, partition, state string }

// modelSinfo prints the fields R, t, D, F and N of a format without other percent signs.
func modelSinfo(format string, hasTitles bool, nodes []modelNode) (text string) {
	line := func(values map[string]string) string {
		parts := strings.Split(format, "%")
		for i, part := range parts[1:] {
			at := strings.IndexAny(part, "RtDFN")
			verb := map[string]string{"": "%s", "7": "%-7.7s", ".4": "%4.4s"}[part[:at]]
			parts[i+1] = fmt.Sprintf(verb, values[part[at:at+1]]) + part[at+1:]
		}
		return strings.Join(parts, "") + "\n"
	}
	if hasTitles {
		text = line(map[string]string{"R": "PART", "t": "STATE", "D": "NODES", "F": "A/T", "N": "LIST"})
	}
	key := func(n modelNode) string { return line(map[string]string{"R": n.partition, "t": n.state}) }
	for i, first := range nodes {
		if slices.IndexFunc(nodes, func(n modelNode) bool { return key(n) == key(first) }) < i {
			continue
		}
		var names []string
		busy := 0
		for _, n := range nodes {
			if key(n) == key(first) {
				names = append(names, n.name)
				busy += strings.Count(n.state, "mix")
			}
		}
		slices.Sort(names)
		text += line(map[string]string{
			"R": first.partition, "t": first.state, "D": fmt.Sprint(len(names)), "F": fmt.Sprint(busy, "/", len(names)), "N": notation.CompressHosts(names),
		})
	}
	return text
}

// The rows of both systems add up to those that a single system would print for all nodes.
func TestTotals(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		format := rapid.StringMatching(`(x ?)?(%(7|\.4)?[RtDFN][,| ]){1,4}`).Draw(t, "format")
		var nodes []modelNode
		for _, digit := range rapid.Permutation(strings.Split("123456", "")).Draw(t, "names") {
			nodes = append(nodes, modelNode{"n" + digit, rapid.StringMatching("cpu|gpu").Draw(t, "partition"), rapid.StringMatching("idle|mix").Draw(t, "state")})
		}
		moved, hasTitles := rapid.IntRange(0, len(nodes)).Draw(t, "first moved"), rapid.Bool().Draw(t, "titles")
		args := []string{"-o", format}
		if !hasTitles {
			args = append(args, "-h")
		}
		v := invocation("sinfo", args...)
		r := v.toBoth()
		combine := v.takeOverFormat(&r)
		marked := v.Scan(v.Command.Options, r.slurm).Text("format")
		got, err := v.merge(modelSinfo(marked, hasTitles, nodes[:moved]), modelSinfo(marked, hasTitles, nodes[moved:]), combine)
		if want := modelSinfo(format, hasTitles, nodes); err != nil || got != want {
			t.Fatalf("got\n%s%v\nwant\n%s", got, err, want)
		}
	})
}

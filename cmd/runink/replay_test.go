package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/controlplane/scheduler"
)

// decisionsFile returns three decisions as a leader would record them. The change function can alter the second
// decision.
func decisionsFile(t testing.TB, change func(*scheduler.Decision)) string {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	st := scheduler.NewState()
	for i, n := range []string{"n1", "n2", "n3"} {
		st.SetNode(scheduler.Node{Name: n, Capacity: scheduler.Resources{MilliCPU: 1000}})
		d := &scheduler.Decision{Seq: uint64(i + 1), Version: "devel", Input: st.Input(), Groups: []scheduler.Group{
			{Run: "r", Region: i, Herd: "h", Slices: []scheduler.Slice{{Name: "s", Needs: scheduler.Resources{MilliCPU: 700}}, {Name: "t", Needs: scheduler.Resources{MilliCPU: 700}}}},
		}}
		d.Placed, d.Unplaced = scheduler.Place(st, d.Groups)
		if i == 1 {
			change(d)
		}
		if err := enc.Encode(d); err != nil {
			t.Fatal(err)
		}
	}
	return b.String()
}

func TestReplayOfAFile(t *testing.T) {
	for _, tc := range []struct {
		name   string
		text   string
		args   []string
		status int
		want   []string
	}{
		{"equal", decisionsFile(t, func(*scheduler.Decision) {}), nil, clibase.ExitOK, []string{"SEQ", "equal"}},
		{"nothing", "", nil, clibase.ExitOK, []string{"no decisions"}},
		{
			"another node", decisionsFile(t, func(d *scheduler.Decision) { d.Placed[0].Assign[1].Node = "n9" }), nil,
			exitFailed,
			[]string{"DIFFERS", "decision 2, run r, region 1", "t on n9", "t on n2"},
		},
		{
			"another node, as json", decisionsFile(t, func(d *scheduler.Decision) { d.Placed = nil }),
			[]string{"-o", "json"},
			exitFailed,
			[]string{`"different": 1`, `"recorded": ""`, `"equal": false`, `"equal": true`},
		},
		{"the last one", decisionsFile(t, func(d *scheduler.Decision) { d.Placed = nil }), []string{"--last", "1"}, clibase.ExitOK, []string{"equal"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "decisions.jsonl")
			if err := os.WriteFile(path, []byte(tc.text), 0o600); err != nil {
				t.Fatal(err)
			}
			out, err := cli(t, "", append([]string{"replay", path}, tc.args...)...)
			status := clibase.ExitOK
			if err != nil {
				status = clibase.ExitCode(err)
			}
			if status != tc.status {
				t.Errorf("exit status = %d (%v), want %d", status, err, tc.status)
			}
			for _, w := range tc.want {
				if !strings.Contains(out, w) {
					t.Errorf("missing %q:\n%s", w, out)
				}
			}
		})
	}
}

func TestReplayReportsVersionMismatch(t *testing.T) {
	path := filepath.Join(t.TempDir(), "decisions.jsonl")
	text := decisionsFile(t, func(d *scheduler.Decision) { d.Placed, d.Version = nil, "v0.9" })
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := cli(t, "", "replay", path); err == nil || !strings.Contains(hint(err), "v0.9") {
		t.Errorf("replay error = %v (hint %q), want a hint that mentions v0.9", err, hint(err))
	}
}

func TestReplayRejectsInvalidFiles(t *testing.T) {
	good := decisionsFile(t, func(*scheduler.Decision) {})
	for name, tc := range map[string]struct{ text, place string }{
		"text":                {"hello\n", ":1"},
		"truncated":           {good[:len(good)-20], ":3"},
		"wrong type":          {strings.Replace(good, `"Name":"n1"`, `"Name":7`, 1), ":1"},
		"negative capacity":   {strings.Replace(good, `"MilliCPU":1000`, `"MilliCPU":-1`, 1), ":1"},
		"duplicate node name": {strings.Replace(good, `"Name":"n2"`, `"Name":"n1"`, 1), ":2"},
		"incomplete object":   {good + `{"Seq":4,"Groups":[{}]}` + "\n", ":4"},
		"other JSON":          {`{"cursor":"4.0"}` + "\n", ":1"},
	} {
		path := filepath.Join(t.TempDir(), "decisions.jsonl")
		if err := os.WriteFile(path, []byte(tc.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := cli(t, "", "replay", path); clibase.ExitCode(err) != clibase.ExitUsage || !strings.HasPrefix(err.Error(), path+tc.place+":") || hint(err) == "" {
			t.Errorf("%s: error = %v (hint %q), want a usage error at %s with a hint", name, err, hint(err), tc.place)
		}
	}
	for _, args := range [][]string{{filepath.Join(t.TempDir(), "none")}, {"x", "--save", "y"}, {"--last", "-1"}, {"--last", "1001"}} {
		if _, err := cli(t, "", append([]string{"replay"}, args...)...); err == nil || clibase.ExitCode(err) == exitFailed {
			t.Errorf("replay %v: error = %v, want the arguments to be rejected", args, err)
		}
	}
}

// FuzzDecisions checks that any file is either rejected or replayed.
func FuzzDecisions(f *testing.F) {
	f.Add(decisionsFile(f, func(*scheduler.Decision) {}))
	f.Add(`{"Seq":1,"Input":{"Nodes":[{"Name":"a","Capacity":{"MilliCPU":1},"Labels":{"zone":"x"}}],"Placed":[{"Run":"r","Node":"gone","Slice":{"Name":"s","Domain":"zone"}}]},"Groups":[{"Run":"r","Slices":[{"Name":"t","ColocateWith":["s"],"Domain":"zone","SpreadNode":true}]}]}`)
	f.Add("null\n{}\n")
	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > 4<<10 {
			return // the placement search is bounded, but slow on large inputs
		}
		all, err := readDecisions(strings.NewReader(text), "file")
		if err != nil {
			if clibase.ExitCode(err) != clibase.ExitUsage {
				t.Errorf("readDecisions error = %v, want a usage error", err)
			}
			return
		}
		for _, d := range all {
			// Replaying a decision that was just made must give the same result.
			d.Placed, d.Unplaced = scheduler.Place(d.Input.State(), d.Groups)
			if diff := d.Replay(); len(diff) != 0 {
				t.Errorf("replay differences = %+v, want none", diff)
			}
		}
	})
}

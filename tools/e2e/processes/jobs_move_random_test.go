//go:build cluster

package processes

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
)

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// moveRand returns a generator whose seed is RUNINK_SEED.
func moveRand() *rand.Rand {
	seed, _ := strconv.ParseUint(os.Getenv("RUNINK_SEED"), 10, 64) // 0 if unset
	return rand.New(rand.NewPCG(seed, 1))
}

// checkRandomNodeListings checks that sinfo counts each node once, whichever system runs it.
func (s *movingSite) checkRandomNodeListings() {
	r := moveRand()
	cpus := map[string]int{"c1": 4, "n3": 2, "n4": 2}
	for range 15 {
		options, nodes := oneOf(r, "", " -a"), []string{"c1", "n3", "n4"}
		if options == "" && r.IntN(2) == 0 {
			options, nodes = oneOf(r, " -p gpu", " --partition=gpu,absent"), nodes[1:]
		}
		if r.IntN(2) == 0 {
			options, nodes = options+" -n 'c1,n3'", nodes[:len(nodes)-1]
		}
		total := 0
		for _, name := range nodes {
			total += cpus[name]
		}
		check := oneOf(r,
			[2]string{"-o %D", strconv.Itoa(len(nodes))},
			[2]string{"-o 'all %.20C'", fmt.Sprintf(`all +(\d+/){3}%d`, total)},
			[2]string{"-o %N | xargs scontrol show hostnames", strings.Join(nodes, `\n`)},
			[2]string{"-N -o %N | sort", strings.Join(nodes, `\n`)},
			[2]string{"--json | jq -r .sinfo[].nodes.nodes[] | sort", strings.Join(nodes, `\n`)},
		)
		s.expect("sinfo -h"+options+" "+check[0], check[1])
	}
}

// checkRandomCommands submits held jobs with random spellings of their partitions, and then lists random selections of
// them.
func (s *movingSite) checkRandomCommands() {
	r := moveRand()
	var ids []string
	for range 40 {
		line, partition := randomSubmission(r)
		id := s.asAda(line + " 2>/dev/null")
		s.expect(fmt.Sprintf("squeue -ho '%%i %%P' -j %s # %q", id, line), map[string]string{"cpu": "SLURM cpu", "gpu": "RUNINK gpu"}[partition])
		ids = append(ids, id)
	}
	for range 40 {
		s.checkRandomListing(r, ids)
	}
	s.asAda(`scancel ` + strings.Join(ids, " ") + `; await '[ -z "$(squeue -ht PD)" ]'`)
}

// randomSubmission returns a command line, and the partition that its options, variables and directives select.
func randomSubmission(r *rand.Rand) (line, partition string) {
	spell := func(name string) string {
		return oneOf(r, "-p ", "-p", "--partition=", "--partition ", "--parti=", "-Hp", "-Hp ") + name
	}
	script, variable, options := "#!/bin/sh\n", "", ""
	partition = "cpu"
	for range r.IntN(3) {
		partition = oneOf(r, "cpu", "gpu")
		script += oneOf(r, "", "\n", "# a comment\n") + "#SBATCH " + oneOf(r, "", "-N1 ") + spell(partition) + oneOf(r, "", " # -p other") + "\n"
	}
	if strings.Count(script, "\n") == 1 && r.IntN(2) == 0 {
		partition = oneOf(r, "cpu", "gpu")
		script += "#PBS -q " + partition + "\n"
	}
	script += "true\n#SBATCH -p " + oneOf(r, "cpu", "gpu") + "\n"
	if r.IntN(3) == 0 {
		partition = oneOf(r, "cpu", "gpu")
		variable = "SBATCH_PARTITION=" + partition
	}
	for range r.IntN(3) {
		partition = oneOf(r, "cpu", "gpu")
		options += " " + spell(partition) + oneOf(r, "", " --comment -pgpu", " --comment=-pcpu")
	}
	options += fmt.Sprintf(" -J job%c -t %d --mem %d", 'a'+r.IntN(6), oneOf(r, 5, 59, 61, 1500), oneOf(r, 64, 100, 1024))
	source := oneOf(r, "script", "script -p other", "-- script", "<script", "<(cat script)", "/dev/stdin < <(cat script)")
	return fmt.Sprintf("printf %%s '%s' >script; %s sbatch --parsable -H%s %s", script, variable, options, source), partition
}

// checkRandomListing compares a listing of both systems with those that each system gives by itself.
func (s *movingSite) checkRandomListing(r *rand.Rand, ids []string) {
	some := func() string { return oneOf(r, ids...) + "," + oneOf(r, ids...) + "," + oneOf(r, ids...) }
	command := oneOf(r, "squeue -t PD", "squeue -t PD -o '%i %j %l'", "squeue -t PD -O jobid,name:.8", "sacct -X -s PD", "sacct -X -s PD -P -o jobid,timelimit")
	headerLines := map[bool]int{true: 2, false: 1}[strings.HasSuffix(command, "-s PD")]
	isQueue := strings.HasPrefix(command, "squeue")
	if r.IntN(2) == 0 {
		command, headerLines = command+" --noheader", 0
	}
	command += oneOf(r, "", " -u ada", " --name=joba,jobb", " --partition=gpu", " --partition=cpu", " -j "+some(), " --jobs="+some())
	sortByID := isQueue && !strings.Contains(command, "-O") && r.IntN(2) == 0
	if sortByID {
		command += " --sort=-i"
	}
	lines := func(prefix string) []string {
		return strings.Split(s.asAda("echo start; "+prefix+command+" 2>/dev/null; echo end"), "\n")
	}
	got, theirs, ours := lines(""), lines("/usr/bin/"), lines("RUNINK_FORWARD=no ")
	want := slices.Concat(theirs[:len(theirs)-1], ours[1+headerLines:])
	if sortByID {
		want = slices.Concat(theirs[:1+headerLines], ours[1+headerLines:len(ours)-1], theirs[1+headerLines:])
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s printed\n%s\nwant\n%s", command, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

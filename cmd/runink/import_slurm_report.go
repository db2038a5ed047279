package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/slurm/slurmconf"
)

// printImport prints the changes of behaviour first, because an operator must act on them.
func printImport(w io.Writer, plan *slurmconf.Plan, before slurmconf.Cluster, verb string) {
	printFindings(w, plan.Report, slurmconf.Differs, "WILL BEHAVE DIFFERENTLY", "HOW")
	printFindings(w, plan.Report, slurmconf.Imported, "IMPORTED", "AS")
	printIrrelevant(w, plan.Report)
	s := plan.Site
	fmt.Fprintf(w, "%s: partitions %d, nodes with new labels %d, accounts %d, users %d, QOS %d, licences %d.\n",
		verb, len(s.Partitions), len(plan.Labels), len(s.Accounts), len(s.Users), len(s.Qos), len(s.Licences))
	if before.Site.GetSlurm().GetRelease() != plain.Release2411 {
		fmt.Fprintf(w, "The commands print what Slurm %s prints. If your scripts expect a later release, run: runink slurm --release %s\n", plain.Release2205, plain.Release2411)
	}
}

// printFindings prints a table of the findings with one effect. Equal findings on several lines share a row.
func printFindings(w io.Writer, report []slurmconf.Finding, effect slurmconf.Effect, headings ...any) {
	var rows []slurmconf.Finding
	repeats := map[[2]string]int{}
	for _, f := range report {
		if f.Effect != effect {
			continue
		}
		key := [2]string{f.Setting, f.Result}
		if repeats[key]++; repeats[key] == 1 {
			rows = append(rows, f)
		}
	}
	if len(rows) == 0 {
		return
	}
	row(w, append([]any{"PLACE"}, headings...)...)
	for _, f := range rows {
		place := f.Place.String()
		if more := repeats[[2]string{f.Setting, f.Result}] - 1; more > 0 {
			place += fmt.Sprintf(" (+%d)", more)
		}
		setting := fmt.Sprintf("%.60s", f.Setting)
		if setting != f.Setting {
			setting += "… (-o json has the rest)"
		}
		row(w, place, setting, f.Result)
	}
	fmt.Fprintln(w)
}

func printIrrelevant(w io.Writer, report []slurmconf.Finding) {
	var keys []string
	for _, f := range report {
		if f.Effect == slurmconf.Irrelevant {
			key, _, _ := strings.Cut(f.Setting, "=")
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return
	}
	const keysPerLine = 6
	fmt.Fprintln(w, "Not needed here (-o json gives the reasons):")
	for line := range slices.Chunk(slicesx.Distinct(keys), keysPerLine) {
		fmt.Fprintln(w, " ", strings.Join(line, " "))
	}
	fmt.Fprintln(w)
}

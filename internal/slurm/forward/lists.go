package forward

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// list is a list of jobs, nodes or partitions at the end of an argument.
type list struct {
	word  cmdline.Word
	items []string
}

func listOf(w cmdline.Word) list { return list{word: w, items: notation.SplitList(w.Value)} }

// isSlurmJob reports whether a reference such as 12, 12_3 or 12.batch has an ID from Slurm's range.
func isSlurmJob(reference string) bool {
	digits, _ := cmdline.CutNumber(reference)
	id, err := strconv.ParseUint(digits, 10, 64)
	return err == nil && id <= plain.LastSlurmJobID
}

func isOwnJob(reference string) bool { return !isSlurmJob(reference) }

// jobLists returns the job IDs of a command that takes them as arguments, or with --jobs or --steps.
func (v *Invocation) jobLists() (lists []list) {
	for _, w := range v.line.Words {
		if w.Option == "" || w.Option == "jobs" || w.Option == "steps" {
			lists = append(lists, listOf(w))
		}
	}
	return lists
}

// splitJobs is split for lists of job IDs. Both systems keep the lists that do not start with an ID, such as a keyword.
func (v *Invocation) splitJobs(lists []list) route {
	isKeyword := func(l list) bool { return !startsWithID(l.word.Value) }
	return v.split(slices.DeleteFunc(lists, isKeyword), isOwnJob)
}

func startsWithID(text string) bool {
	digits, _ := cmdline.CutNumber(strings.TrimLeft(text, " \t\n,"))
	return digits != ""
}

// split gives each system the items that it has. A command line without items goes to both systems.
func (v *Invocation) split(lists []list, isOwn func(string) bool) route {
	r := route{runink: v.keep(lists, isOwn), slurm: v.keep(lists, func(item string) bool { return !isOwn(item) })}
	if r.runink == nil && r.slurm == nil {
		return v.toBoth()
	}
	return r
}

// keep returns the arguments with only the wanted items in the lists, or nil if no item is wanted.
func (v *Invocation) keep(lists []list, wanted func(string) bool) []string {
	first := firstItem(lists, wanted)
	if first == "" {
		return nil
	}
	args, emptied := slices.Clone(v.Args), map[int]bool{}
	for _, l := range lists {
		if !slices.ContainsFunc(l.items, func(item string) bool { return !wanted(item) }) {
			continue
		}
		var kept []string
		for _, item := range l.items {
			if wanted(item) {
				kept = append(kept, item)
			} else if v.Name == "squeue" || l.word.Option != "" {
				// An option needs a value, and squeue fails for an unknown job only if it is the sole one.
				kept = append(kept, first)
			}
		}
		at := l.word.Index
		args[at] = strings.TrimSuffix(args[at], l.word.Value) + strings.Join(kept, ",")
		emptied[at] = len(kept) == 0
	}
	remaining := args[:0]
	for at, arg := range args {
		if !emptied[at] {
			remaining = append(remaining, arg)
		}
	}
	return remaining
}

func firstItem(lists []list, wanted func(string) bool) string {
	for _, l := range lists {
		if at := slices.IndexFunc(l.items, wanted); at >= 0 {
			return l.items[at]
		}
	}
	return ""
}

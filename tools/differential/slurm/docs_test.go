package slurm

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// tableRows returns the cells of the table in a section of the page of differences.
func tableRows(t *testing.T, heading string) (rows [][]string) {
	page, err := os.ReadFile("../../../docs/jobs/differences.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, table, _ := strings.Cut(section, "---|\n")
	for _, line := range lines(table) {
		rows = append(rows, strings.Split(strings.Trim(line, "| "), " | "))
	}
	return rows
}

func TestDocsListTheBehaviours(t *testing.T) {
	var documented, listed []string
	for _, cells := range tableRows(t, "Behaviours") {
		if documented = append(documented, cells[0]); len(cells) != 3 {
			t.Errorf("%q needs a description and a reason", cells[0])
		}
	}
	for _, b := range Behaviours() {
		listed = append(listed, b.Name)
	}
	if slices.Sort(documented); !slices.Equal(documented, slices.Sorted(slices.Values(listed))) || len(listed) > 20 {
		t.Errorf("the page lists\n%q\nwant these, and at most 20:\n%q", documented, listed)
	}
}

func TestDocsListTheOptions(t *testing.T) {
	quoted := regexp.MustCompile("`(?:--)?([^`]+)`")
	for heading, list := range map[string]func(string) []string{"Refused options": Refused, "Ignored options": Ignored} {
		documented := map[string][]string{}
		for _, cells := range tableRows(t, heading) {
			for _, command := range quoted.FindAllStringSubmatch(cells[0], -1) {
				for _, option := range quoted.FindAllStringSubmatch(cells[1], -1) {
					documented[command[1]] = append(documented[command[1]], option[1])
				}
			}
		}
		for _, command := range append(commands(), updateCommand) {
			got, want := slices.Sorted(slices.Values(documented[command])), slices.Sorted(slices.Values(list(command)))
			if !slices.Equal(got, want) {
				t.Errorf("%s of %s: the page lists %q, want %q", heading, command, got, want)
			}
		}
	}
}

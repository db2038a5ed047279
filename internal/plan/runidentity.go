package plan

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// RunDetails is the part of an Identity that decides which rows lie before a read position, and where they went.
type RunDetails struct {
	// Tables holds the table or topic of each source and sink that has one, by block name.
	Tables map[string]TableUse `json:"tables,omitempty"`
	// Steps is a digest of what the steps compute. It counts only if Code, which is Plan.CodeDigest, differs too, because
	// the same SQL can be planned in several ways.
	Steps string `json:"steps,omitempty"`
	Code  string `json:"code,omitempty"`
	// Filters holds a digest of the value of each parameter that a condition or a source's query reads, except for the scheduled time.
	Filters map[string]string `json:"filters,omitempty"`
	// Scheduled is the scheduled time, if a condition reads it. It is expected to advance from run to run.
	Scheduled time.Time `json:"scheduled,omitzero"`
	// Dir is the directory of a local run that has relative paths.
	Dir string `json:"dir,omitempty"`
}

// TableUse describes the table or topic of a block.
type TableUse struct {
	Name   string `json:"name"`             // with parameters substituted, but without their dates and the server
	Dated  string `json:"dated"`            // Name with the dates
	Cursor string `json:"cursor,omitempty"` // the cursor column of an incremental read
	Query  bool   `json:"query,omitempty"`  // Name is only the database of a query
}

// tableSchemes omits the connectors for files: a position names each file, and every run usually writes a new one.
var tableSchemes = []string{"postgres", "mysql", "iceberg", "kafka", "nats"}

var (
	paramInExpr = regexp.MustCompile(`\$\{?(\w+)`)
	// dateInText matches 2025-03 and 20250310, and what follows of a day and a time. 202503 is as likely to be an ID.
	dateInText = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(^|\D)(19|20)\d\d([-_./](0[1-9]|1[0-2])|(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01]))[-_./:+TZ\d]*`)
	})
)

// withoutDates hides the part of a table's name that is expected to change from run to run.
func withoutDates(s string) string { return dateInText().ReplaceAllString(s, "${1}DATE") }

// RunIdentity returns the identity of one run of the plan. dir is the absolute directory of a local run, or "".
func (p *Plan) RunIdentity(params map[string]string, dir string) *Identity {
	id := p.Identity()
	id.RunDetails = RunDetails{Tables: map[string]TableUse{}, Filters: map[string]string{}, Code: p.CodeDigest}
	var values, undated, steps, conditions, queries []string
	for name, value := range params {
		values = append(values, "${"+name+"}", value)
		undated = append(undated, "${"+name+"}", withoutDates(value))
	}
	substitute := strings.NewReplacer(values...).Replace
	substituteUndated := strings.NewReplacer(undated...).Replace
	for i := range p.Blocks {
		b := &p.Blocks[i]
		switch c, s := b.Connector, b.Step; {
		case s != nil:
			steps = append(steps, fmt.Sprintln(s.Kind, s.Func, s.Settings, s.Fields, s.Exprs, s.Formulas, s.Key, s.On, s.JoinKind, s.By, s.N, s.Offset, s.Fraction))
			if e := s.External; e != nil {
				steps = append(steps, fmt.Sprintln(e.Script, e.Target, e.Command))
			}
			conditions = append(conditions, s.Where)
		case c != nil && slices.Contains(tableSchemes, Scheme(b.URI)):
			name := cmp.Or(c.Name, b.URI)
			id.Tables[b.Name] = TableUse{Name: substituteUndated(name), Dated: substitute(name), Cursor: c.Options["growing"], Query: c.Options["query"] != ""}
			queries = append(queries, c.Options["query"])
		case b.Kind != KindDLQ && strings.HasPrefix(b.URI, "file://") && !strings.HasPrefix(substitute(b.URI), "file:///"):
			id.Dir = dir
		}
	}
	for _, e := range p.Edges {
		if e.When != "" {
			conditions = append(conditions, e.When)
		}
	}
	conditions = slices.Compact(conditions) // A pairwise plan repeats an edge for each copy.
	for _, ref := range paramInExpr.FindAllStringSubmatch(strings.Join(append(queries, conditions...), " "), -1) {
		name := ref[1]
		if at, err := time.Parse(time.RFC3339, params[name]); err == nil && name == Scheduled {
			id.Scheduled = at
		} else if value, ok := params[name]; ok {
			id.Filters[name] = shortDigest(value)
		}
	}
	id.Steps = shortDigest(strings.ReplaceAll(fmt.Sprintf("%q%q", steps, conditions), " ", ""))
	return id
}

func shortDigest(s string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(s))) }

// equalsParam matches a comparison that selects the rows with the value of a parameter.
const equalsParam = `(?:^|[^<>!=])==?\s*\$\{?(\w+)|\$\{?(\w+)\}?\s*=`

// ChangedSelector returns a parameter that selects other rows than it did for the saved position, or "". The position
// would skip some of the rows that it selects now. A date is expected to advance with the position.
func (p *Plan) ChangedSelector(saved *Identity, params map[string]string) string {
	var blocks []*Block
	for i := range p.Blocks {
		blocks = append(blocks, &p.Blocks[i])
	}
	for _, ref := range regexp.MustCompile(equalsParam).FindAllStringSubmatch(strings.Join(p.selections(blocks), "\n"), -1) {
		name := ref[1] + ref[2]
		if old, ok := saved.Filters[name]; ok && old != shortDigest(params[name]) && withoutDates(params[name]) == params[name] {
			return name
		}
	}
	return ""
}

// checkCursor refuses to apply a cursor value to another table, even with @name. Other positions need no such check,
// because their connectors recognize the topic, snapshot or files.
func (id *Identity) checkCursor(subject string, a Adoption) *ForeignStateError {
	old, now := a.Saved.Tables[a.Source], id.Tables[a.Source]
	if a.Forced || old.Cursor == "" || now.Cursor == "" || old.Name == now.Name || old.Query != now.Query {
		return nil
	}
	return &ForeignStateError{
		fmt.Sprintf("%s was saved for %s, not for %s", subject, old.Name, now.Name),
		ownNameHint + "; if it is the same one, give the source a new name= to read it from the start",
	}
}

// runDifferences describes how the run that saved a position differed, apart from its datasets. Each difference can be
// intended, so none is an error.
func (id *Identity) runDifferences(a Adoption) (all []string) {
	saved := a.Saved
	for _, block := range slices.Sorted(maps.Keys(id.Tables)) {
		old, now := saved.Tables[block], id.Tables[block]
		switch sink := id.Sinks[block]; {
		case old.Name == "" || slices.Contains(a.Dropped, block):
		case block == a.Source && old.Cursor != now.Cursor:
			all = append(all, fmt.Sprintf("for the cursor column %s, not for %s", old.Cursor, now.Cursor))
		case block == a.Source && old.Name == now.Name && old.Dated != now.Dated:
			all = append(all, fmt.Sprintf("for %s, and %s is taken for a newer copy of it", old.Dated, now.Dated))
		case sink != "" && sink == saved.Sinks[block] && old.Name != now.Name:
			all = append(all, fmt.Sprintf("when sink %s wrote to %s, not to %s", block, old.Name, now.Name))
		}
	}
	if saved.Steps != id.Steps && (saved.Code != id.Code || id.Code == "") {
		all = append(all, "with other steps")
	}
	for _, name := range slices.Sorted(maps.Keys(id.Filters)) {
		if old, ok := saved.Filters[name]; ok && old != id.Filters[name] {
			all = append(all, "with another value of the parameter "+name)
		}
	}
	if id.Scheduled.Before(saved.Scheduled) {
		all = append(all, "for the scheduled time "+saved.Scheduled.Format(time.RFC3339))
	}
	if saved.Dir != id.Dir && saved.Dir != "" && id.Dir != "" {
		all = append(all, fmt.Sprintf("for the files in %s, not in %s", saved.Dir, id.Dir))
	}
	return all
}

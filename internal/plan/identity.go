package plan

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Identity tells pipelines with the same name apart. It is stored beside read positions, checkpoints and row counts, and
// compared with that of later runs, so its wording must not change.
type Identity struct {
	// Sources and Sinks hold the dataset of each block, by block name. Parameters are not substituted.
	Sources    map[string]string `json:"sources,omitempty"`
	Sinks      map[string]string `json:"sinks,omitempty"`
	Named      bool              `json:"named,omitempty"` // see Plan.Named
	RunDetails                   // set only by Plan.RunIdentity
}

// Identity returns the plan's identity.
func (p *Plan) Identity() *Identity {
	id := &Identity{Sources: map[string]string{}, Sinks: map[string]string{}, Named: p.Named}
	for i := range p.Blocks {
		switch b := &p.Blocks[i]; b.Kind {
		case KindSource:
			id.Sources[b.Name] = b.dataset()
		case KindSink:
			id.Sinks[b.Name] = b.dataset()
		}
	}
	return id
}

func (b *Block) dataset() string {
	c := b.Connector
	switch {
	case c == nil || c.Name == "":
		return b.URI
	case b.Kind == KindSource && b.IsStreaming() && !b.Flow.Polled: // As in StateOf, the server may change.
		return Scheme(b.URI) + ":///" + c.Name
	case c.Options["query"] != "":
		query := strings.Join(strings.Fields(c.Options["query"]), " ")
		return fmt.Sprintf("%s/%s (query %.4x)", c.Namespace, c.Name, sha256.Sum256([]byte(query)))
	}
	return c.Namespace + "/" + c.Name
}

// ForeignStateError reports state that was saved for other sources or sinks.
type ForeignStateError struct {
	Message string
	// Hint explains how @name resolves the error. The caller adds how to discard the state.
	Hint string
}

func (e *ForeignStateError) Error() string { return e.Message }

// Adoption describes the stored state that a pipeline is about to use.
type Adoption struct {
	State    string // for messages, such as "the checkpoint"
	Pipeline string
	Saved    *Identity // nil if the release that saved the state recorded none
	// SkipsRows is true if the state has read positions. Source is set if it is the position of one batch source.
	SkipsRows bool
	Source    string
	// Forced is true if the user has asked to replace all of the state. Dropped lists the blocks for which that is so.
	Forced  bool
	Dropped []string
}

const ownNameHint = `if this is another pipeline, give it its own @name("…") above Feature: or Scenario:`

// Adopt decides whether the pipeline may use stored state. Any difference in its datasets produces a warning or an error.
//
// A pipeline that has only gained or only lost datasets is taken for an edited version of the saved one. So is one with
// @name, unless the saved one had that too, and the two have nothing in common.
func (id *Identity) Adopt(a Adoption) (warning string, refusal *ForeignStateError) {
	subject := a.State + " of pipeline " + a.Pipeline
	if a.Saved == nil {
		if a.Forced {
			return "", nil
		}
		return subject + " was saved without a record of its sources and sinks; if another pipeline has the same name, give one of them a different @name", nil
	}
	if refusal := id.checkCursor(subject, a); refusal != nil {
		return "", refusal
	}
	saved, current := a.Saved.datasets(a.Dropped), id.datasets(a.Dropped)
	lost, gained := without(saved, current), without(current, saved)
	var differences []string
	if len(lost)+len(gained) > 0 {
		differences = append(differences, describeDifference(lost, gained))
	}
	consequence := "this pipeline takes it over"
	if a.SkipsRows && !a.Forced {
		differences = append(differences, id.runDifferences(a)...)
		consequence = "the run skips the rows before the saved position, so its sinks may lack them; run with --reread to process them, or, " + ownNameHint
	}
	if len(differences) == 0 {
		return "", nil
	}
	message := subject + " was saved " + strings.Join(differences, ", and ")
	switch {
	case a.Forced || len(lost) == 0 || len(gained) == 0:
	case !id.Named:
		return "", &ForeignStateError{message, fmt.Sprintf("%s; if it is the same one, confirm that with @name(%q)", ownNameHint, a.Pipeline)}
	case a.Saved.Named && !slices.ContainsFunc(saved, func(s string) bool { return hasOnAnyServer(current, s) }):
		return "", &ForeignStateError{message, "two pipelines have the same @name, so change one of them"}
	}
	return message + "; " + consequence, nil
}

// datasets returns a sorted description of the sources and sinks, apart from the given blocks.
func (id *Identity) datasets(except []string) []string {
	all := map[string]bool{}
	for kind, blocks := range map[BlockKind]map[string]string{KindSource: id.Sources, KindSink: id.Sinks} {
		for block, dataset := range blocks {
			if !slices.Contains(except, block) {
				all[string(kind)+" "+dataset] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(all))
}

func without(all, removed []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(removed, s) })
}

// hasOnAnyServer lets a named pipeline follow a database that holds all of its tables to another server.
func hasOnAnyServer(datasets []string, dataset string) bool {
	withoutServer := func(s string) string {
		kind, location, _ := strings.Cut(s, "://")
		_, path, _ := strings.Cut(location, "/")
		if strings.HasSuffix(kind, " file") {
			return s
		}
		return kind + " " + cmp.Or(path, location)
	}
	return slices.ContainsFunc(datasets, func(s string) bool { return withoutServer(s) == withoutServer(dataset) })
}

func describeDifference(lost, gained []string) string {
	before, now := strings.Join(lost, " and "), strings.Join(gained, " and ")
	switch {
	case before == "":
		return "without " + now
	case now == "":
		return "with the additional " + before
	}
	return "for " + before + ", not for " + now
}

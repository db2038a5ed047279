package plan

import (
	"slices"
	"strings"
)

// A SQL step Q is compiled into parts named Q.1, Q.join and so on, and a last block named Q. What the user wrote is kept
// in their Prose, because a new field would need a new plan version.
const (
	queryMarker = "\nSQL: " // The user's own prose has only one line.
	partPrefix  = "part of the query "
	// maxQueryText is a limit in bytes, because each update of a run repeats the text.
	maxQueryText = 16 << 10
)

// SetQueryText records the text of the query whose result the block has.
func (b *Block) SetQueryText(text string) {
	b.Prose = b.Description() + queryMarker + cutOff(unindent(text))
}

func cutOff(text string) string {
	if len(text) <= maxQueryText {
		return text
	}
	return strings.ToValidUTF8(text[:maxQueryText], "") + "…"
}

// unindent removes the indentation of the first line from all lines.
func unindent(text string) string {
	body := strings.TrimLeft(text, " \t\r\n")
	blank := text[:len(text)-len(body)]
	indentation := blank[strings.LastIndexByte(blank, '\n')+1:]
	return strings.TrimSpace(strings.ReplaceAll(body, "\n"+indentation, "\n"))
}

// Description returns the block's prose without the text of a query.
func (b *Block) Description() string {
	description, _, _ := strings.Cut(b.Prose, queryMarker)
	return description
}

// QueryText returns what SetQueryText has recorded, or "".
func (b *Block) QueryText() string {
	_, text, _ := strings.Cut(b.Prose, queryMarker)
	return text
}

// Expressions returns what the user wrote for a part of a query, or "".
func (b *Block) Expressions() string {
	text, isPart := strings.CutPrefix(b.Prose, partPrefix+OwnerOf(b.Name)+": ")
	if !isPart {
		return ""
	}
	return cutOff(text)
}

// ExpressionOf returns what the user wrote for a column that a part of a query computes, or "". If it cannot tell the
// expressions of the part apart, it returns them all.
func (b *Block) ExpressionOf(column string) string {
	if b.Step == nil || b.Step.Kind == StepJoin { // The Exprs of a join only list its columns.
		return ""
	}
	i := slices.IndexFunc(b.Step.Exprs, func(e Named) bool { return e.Name == column })
	if i < 0 {
		return ""
	}
	if list := splitExpressions(b.Expressions()); len(list) == len(b.Step.Exprs) {
		return strings.TrimSpace(list[i])
	}
	return b.Expressions()
}

// splitExpressions splits text at the commas outside brackets and quotes.
func splitExpressions(text string) (list []string) {
	var depth, start int
	var quote rune
	for i, c := range text {
		switch {
		case c == quote:
			quote = 0
		case quote != 0:
		case c == '\'' || c == '"':
			quote = c
		case strings.ContainsRune("([{", c):
			depth++
		case strings.ContainsRune(")]}", c):
			depth--
		case c == ',' && depth == 0:
			list = append(list, text[start:i])
			start = i + 1
		}
	}
	return append(list, text[start:])
}

// OwnerOf returns the name of the block for which the compiler generated the named block. For the user's own blocks and
// for ports, which the user names too, it returns name.
func OwnerOf(name string) string {
	owner, suffix, _ := strings.Cut(name, ".")
	if suffix == "rejected" || suffix == "late" || suffix == "unmatched" {
		return name
	}
	return owner
}

// QueryOf returns the name of the query that b is a part of, or "". The sources that a query reads are not its parts.
func (p *Plan) QueryOf(b *Block) string {
	owner := p.Find(OwnerOf(b.Name))
	if owner == nil || owner.Name == b.Name || b.Kind == KindSource || owner.Step == nil || !owner.Step.SQL {
		return ""
	}
	return owner.Name
}

// QueryResultDir starts the path of the sink of a query that runs in a cluster and is only printed. All such queries share it.
const QueryResultDir = "runink-sql/"

// IsQueryResult reports whether a URI is in QueryResultDir.
func IsQueryResult(uri string) bool { return strings.HasPrefix(uri, "file://"+QueryResultDir) }

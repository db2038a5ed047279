package infer

import (
	"bytes"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
)

// part accumulates the type of a JSON value, or of one of its members.
type part struct {
	name, typ   string // typ is empty if all values were null
	children    []*part
	isLong      bool // some value is a number that a float would change
	isHuge      bool // some value is an integer that only a float can hold
	isZoned     bool // some value has a zone, although the first has none
	hasInfinity bool // some value is the text of an infinite time, which typ ignores

	hasQuotedNumber, hasWord bool // what the strings hold, apart from blanks and null markers
}

const (
	// An object with more keys is probably a map, and stays JSON, like anything that is nested more deeply.
	maxMembers = 1000
	maxLevels  = 20
	// After maxNested values, only one in memberStride is examined at once.
	memberStride = 16

	dateText, localText, clockText, intervalText = "date", "local time", "time of day", "interval"
)

// widenings holds chains of types, in which each type can hold the values of the earlier ones.
var widenings = [][]string{{"int64", "float64"}, {dateText, localText, "time", "string"}}

var textTypes = []string{intervalText, clockText, dateText, localText, "time", "string"}

// widen makes p hold values of a type, and reports whether p now has exactly that type.
func (p *part) widen(typ string) bool {
	if p.typ == "" || p.typ == typ {
		p.typ = typ
		return true
	}
	for _, chain := range widenings {
		if a, b := slices.Index(chain, p.typ), slices.Index(chain, typ); a >= 0 && b >= 0 {
			p.typ = chain[max(a, b)]
			return b > a
		}
	}
	if slices.Contains(textTypes, p.typ) && slices.Contains(textTypes, typ) {
		p.typ = "string"
		return false
	}
	p.typ, p.children = "json", nil
	return false
}

// child returns the member with a name, which is probably at the given index.
func (p *part) child(name string, likely int) *part {
	if likely < len(p.children) && p.children[likely].name == name {
		return p.children[likely]
	}
	if i := slices.IndexFunc(p.children, func(c *part) bool { return c.name == name }); i >= 0 {
		return p.children[i]
	}
	p.children = append(p.children, &part{name: name})
	return p.children[len(p.children)-1]
}

func (p *part) add(raw []byte, level int) {
	if !p.hasWord && len(raw) > 0 && raw[0] == '"' && !isBlank(raw) {
		s := string(bytes.Trim(raw, `"`))
		isNumber := isPlainNumber(s)
		p.hasQuotedNumber, p.hasWord = p.hasQuotedNumber || isNumber, !isNumber && !slices.Contains(nullMarkers, s)
	}
	if len(raw) == 0 || raw[0] == 'n' || p.typ == "json" || raw[0] == '"' && p.typ == "string" {
		return
	}
	if _, ok := types.InfinityNamed(string(bytes.Trim(raw, `"`))); ok {
		p.hasInfinity = true
		return
	}
	typ := typeOfJSON(raw)
	if typ == "json" && isFloat(string(raw)) {
		typ, p.isHuge = "float64", true
	}
	p.isLong = p.isLong || (typ == "int64" || typ == "float64") && isLongNumber(raw)
	if !p.widen(typ) {
		return
	}
	if level == maxLevels {
		p.widen("json")
		return
	}
	rawjson.Elements(raw, func(element []byte) bool {
		p.child("", 0).add(element, level+1)
		return true
	})
	index := 0
	rawjson.Members(raw, func(key, member []byte) bool {
		name := string(bytes.Trim(key, `"`))
		if bytes.IndexByte(key, '\\') >= 0 {
			name = textOf(key)
		}
		p.child(name, index).add(member, level+1)
		if index++; len(p.children) > maxMembers || name == "" {
			p.widen("json")
		}
		return p.typ == plan.Struct
	})
}

func isLongNumber(raw []byte) bool {
	const exactDigits = 15
	return len(raw) > exactDigits && !isFloat(string(raw))
}

// widenInexact widens the types that would change some of their values. It also lets times be infinite, and floats be written as integers.
func (p *part) widenInexact() {
	if p.typ == "float64" && p.isLong {
		p.widen("json")
	}
	p.isHuge = false
	if p.isZoned {
		p.widen("time")
	}
	if isTimeType(p.typ) {
		p.hasInfinity = false
	}
	for _, c := range p.children {
		c.widenInexact()
	}
}

// examineDeferred adds the deferred values to p.
func (s *notation) examineDeferred(p *part) {
	for _, raw := range s.deferred {
		p.add(raw, 0)
	}
}

func typeOfJSON(raw []byte) string {
	switch raw[0] {
	case '{':
		return plan.Struct
	case '[':
		return plan.List
	case 't', 'f':
		return "bool"
	case '"':
		return typeOfText(bytes.Trim(raw, `"`))
	}
	if _, err := text.Int(raw, 64); err == nil {
		return "int64"
	} else if !bytes.ContainsAny(raw, ".eEN") { // A float would change so long an integer.
		return "json"
	}
	return "float64"
}

func typeOfText(b []byte) string {
	if format.IsIntervalText(b) {
		return intervalText
	}
	if isTimeOfDay(b) {
		return clockText
	}
	if len(b) < len(time.DateOnly) || b[4] != '-' {
		return "string"
	}
	switch _, err := text.Time(b, ""); {
	case err != nil:
		return "string"
	case len(b) == len(time.DateOnly):
		return dateText
	case hasZone(b):
		return "time"
	}
	return localText
}

func hasZone(b []byte) bool { return bytes.ContainsAny(b[min(len(b), len(time.DateOnly)):], "ZzU+-") }

func isTimeOfDay(b []byte) bool {
	return len(b) >= len(time.TimeOnly) && len(b) <= len("15:04:05.999999") && b[2] == ':' && b[0] != '-' && string(b[:2]) < "24" && clockPattern().Match(b)
}

// addText records a whole value of a column. It skips those that cannot change what SampledShapes returns.
func (p *part) addText(b []byte) {
	if p.typ == "" || p.typ == dateText || p.typ == clockText {
		p.widen(typeOfText(b))
	}
	p.isZoned = p.isZoned || p.typ == localText && hasZone(b)
}

func (p *part) merge(o *part) {
	p.isLong = p.isLong || o.isLong
	p.isHuge = p.isHuge || o.isHuge
	p.hasQuotedNumber, p.hasWord = p.hasQuotedNumber || o.hasQuotedNumber, p.hasWord || o.hasWord
	p.isZoned = p.isZoned || o.isZoned
	p.hasInfinity = p.hasInfinity || o.hasInfinity
	if o.typ != "" && p.widen(o.typ) {
		for i, c := range o.children {
			p.child(c.name, i).merge(c)
		}
	}
}

func (p *part) shape() plan.Shape {
	if p.hasInfinity {
		p = new(*p)
		p.widen("string")
	}
	if p.isHuge {
		p = &part{name: p.name, typ: "json"}
	}
	s := plan.Shape{Field: plan.Field{Name: p.name, Type: p.typ}}
	for _, c := range p.children {
		s.Of = append(s.Of, c.shape())
	}
	switch {
	case p.typ == clockText:
		s.Type, s.Stored = "duration", plan.Storage{Unit: time.Microsecond, Zone: plan.Clock}.Stored("duration")
	case p.typ == intervalText:
		s.Type, s.Stored = "string", plan.Interval
	case p.typ == dateText:
		s.Type, s.Layout = "time", time.DateOnly
	case p.typ == localText:
		s.Type, s.Stored = "time", plan.Storage{Unit: time.Microsecond, Zone: plan.Local}.Stored("time")
	case p.typ == plan.List && s.Of == nil:
		s.Of = []plan.Shape{new(part).shape()}
	case p.typ == "" || p.typ == plan.Struct && s.Of == nil:
		s.Type = "json"
	}
	return s
}

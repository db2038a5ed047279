package sqlfn

import (
	"bytes"
	"math"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/expr/ops"
)

// Lists and structs are compact JSON text. Their parts enter and leave these functions as JSON too, and package sql
// converts them.

func nestedFunctions() map[string]*Func {
	return map[string]*Func{
		"nested":        {"j>j", CanFail | ReturnsNull, nil, nested},
		"to_nested":     {"t>j", CanFail | ReturnsNull, nil, nested},
		"json_text":     {"j>t", ReturnsNull, nil, jsonText},
		"json_of_text":  {"t>j", 0, nil, func(c *Call) { c.setAppended(rawjson.AppendString(c.Out.Data, c.text(0))) }},
		"json_of_float": {"f>j", 0, nil, jsonOfFloat},
		"json_key":      {"jt>j", ReturnsNull, nil, jsonKey},
		"json_index":    {"ji>j", ReturnsNull, nil, func(c *Call) { c.setElement(c.int(1)) }},
		"json_keys":     {"j>j", 0, nil, jsonKeys},
		"object":        {"j+>j", TakesNulls, nil, object},
		"list":          {"j+>j", TakesNulls, nil, makeList},
		"list_length":   {"j>i", 0, nil, listLength},
		"list_extract":  {"ji>j", ReturnsNull, nil, listExtract},
		"list_slice":    {"jii>j", 0, nil, listSlice},
		"list_concat":   {"j+>j", TakesNulls, nil, listConcat},
		"list_position": {"jj>i", TakesNulls | ReturnsNull, nil, listPosition},
		"list_contains": {"jj>b", 0, nil, func(c *Call) { c.setBool(position(c.list(0), c.text(1)) > 0) }},
		"equals_any":    {"jj>b", TakesNulls | ReturnsNull, nil, equalsAny},
		"list_join":     {"jt>t", 0, nil, listJoin},
		"string_split":  {"tt>j", TakesNulls, nil, stringSplit},
		"zip":           {"j+>j", TakesNulls, nil, zip},
		"series":        {"iiib>j", CanFail, nil, series},
	}
}

// listText is the data of a result, which ends with an unfinished list. A comma follows each element.
type listText []byte

// elementOverhead is the size of an empty text in a listText.
const elementOverhead = len(`"",`)

func (c *Call) beginList() listText            { return append(c.Out.Data, '[') }
func (l listText) add(element string) listText { return append(append(l, element...), ',') }
func (l listText) addText(s string) listText   { return append(rawjson.AppendString(l, s), ',') }
func (l listText) addInt(n int64) listText     { return append(strconv.AppendInt(l, n, 10), ',') }
func (l listText) end(bracket byte) listText {
	return append(bytes.TrimSuffix(l, []byte(",")), bracket)
}
func (c *Call) setList(l listText) { c.setAppended(l.end(']')) }

func (l listText) addAll(elements []string) listText {
	for _, e := range elements {
		l = l.add(e)
	}
	return l
}

// json returns an argument that may be null.
func (c *Call) json(arg int) string {
	if c.isNull(arg) {
		return "null"
	}
	return c.text(arg)
}

// list returns the elements of an argument, or none if it is not a list. They are valid until the next call.
func (c *Call) list(arg int) []string {
	c.elements = c.elements[:0]
	rawjson.Elements(c.bytes(arg), func(element []byte) bool {
		c.elements = append(c.elements, view(element))
		return true
	})
	return c.elements
}

// unquoted returns the text of a JSON value.
func unquoted(value string) string {
	if len(value) > 1 && value[0] == '"' && strings.IndexByte(value, '\\') < 0 {
		return value[1 : len(value)-1]
	}
	s, _ := rawjson.Find(value, "") // It fails only for null, which has no text.
	return s
}

// nested passes on the text of a list or an object.
func nested(c *Call) {
	switch s := c.text(0); {
	case s == "null":
		c.setNull()
	case s == "" || s[0] != '[' && s[0] != '{':
		c.cannotConvert("a list or a struct")
	default:
		c.setText(s)
	}
}

func jsonText(c *Call) {
	if s := c.text(0); s == "null" {
		c.setNull()
	} else {
		c.setText(unquoted(s))
	}
}

func jsonOfFloat(c *Call) {
	if f := c.float(0); math.IsNaN(f) || math.IsInf(f, 0) {
		c.setAppended(rawjson.AppendString(c.Out.Data, text.NonFinite(f)))
	} else {
		c.setAppended(types.AppendFloat(c.Out.Data, f, false))
	}
}

func jsonKey(c *Call) {
	found := false
	rawjson.Members(c.bytes(0), func(name, value []byte) bool {
		if found = unquoted(view(name)) == c.text(1); found {
			c.setText(view(value))
		}
		return !found
	})
	if !found {
		c.setNull()
	}
}

func jsonKeys(c *Call) {
	out := c.beginList()
	rawjson.Members(c.bytes(0), func(name, _ []byte) bool {
		out = out.add(view(name))
		return true
	})
	c.setList(out)
}

// setElement selects an element by its index from 0, or from the end if the index is negative.
func (c *Call) setElement(i int64) {
	elements := c.list(0)
	if i < 0 {
		i += int64(len(elements))
	}
	if i < 0 || i >= int64(len(elements)) {
		c.setNull()
	} else {
		c.setText(elements[i])
	}
}

func listExtract(c *Call) {
	switch i := c.int(1); {
	case i > 0:
		c.setElement(i - 1)
	case i < 0:
		c.setElement(i)
	default:
		c.setNull()
	}
}

// object takes names and values in turn.
func object(c *Call) {
	out := append(listText(c.Out.Data), '{')
	for i := 0; i+1 < len(c.Args); i += 2 {
		out = append(append(out, c.text(i)...), ':').add(c.json(i + 1))
	}
	c.setAppended(out.end('}'))
}

func makeList(c *Call) {
	out := c.beginList()
	for i := range c.Args {
		out = out.add(c.json(i))
	}
	c.setList(out)
}

func listSlice(c *Call) {
	elements, from, to := c.list(0), c.int(1), c.int(2)
	n := int64(len(elements))
	if from < 0 {
		from += n + 1
	}
	if to < 0 {
		to += n + 1
	}
	from = min(max(from, 1)-1, n)
	c.setList(c.beginList().addAll(elements[from:min(max(to, from), n)]))
}

func listConcat(c *Call) {
	out := c.beginList()
	for i := range c.Args {
		out = out.addAll(c.list(i))
	}
	c.setList(out)
}

// position returns the place of the first element that equals a scalar, from 1, or 0 if there is none.
func position(elements []string, want string) int {
	for i, e := range elements {
		if e == want || sameValue(e, want) {
			return i + 1
		}
	}
	return 0
}

// sameValue reports whether two different JSON texts are spellings of the same string or number.
func sameValue(a, b string) bool {
	if strings.HasPrefix(a, `"`) {
		return (strings.Contains(a, `\`) || strings.Contains(b, `\`)) && strings.HasPrefix(b, `"`) && unquoted(a) == unquoted(b)
	}
	if !strings.ContainsAny(a, ".eE") && !strings.ContainsAny(b, ".eE") {
		return false
	}
	x, err1 := strconv.ParseFloat(a, 64)
	y, err2 := strconv.ParseFloat(b, 64)
	// Different decimals can round to the same float, so their digits must agree too.
	return err1 == nil && err2 == nil && x == y && (strings.ContainsAny(a+b, "eE") || strings.Trim(a, "-.0") == strings.Trim(b, "-.0"))
}

func listPosition(c *Call) {
	if at := position(c.list(0), c.json(1)); at > 0 {
		c.setInt(int64(at))
	} else {
		c.setNull()
	}
}

// equalsAny is value = ANY(list), which is null if a null might be the match.
func equalsAny(c *Call) {
	switch elements := c.list(0); {
	case !c.isNull(1) && position(elements, c.text(1)) > 0:
		c.setBool(true)
	case c.isNull(0) || c.isNull(1) && len(elements) > 0 || position(elements, "null") > 0:
		c.setNull()
	}
}

func listLength(c *Call) {
	var length int64
	rawjson.Elements(c.bytes(0), func([]byte) bool {
		length++
		return true
	})
	c.setInt(length)
}

func listJoin(c *Call) {
	out, separator, elements := c.Out.Data, "", c.list(0)
	if !c.hasRoom(int64(len(elements)), len(c.text(1))) {
		return
	}
	for _, e := range elements {
		if e != "null" {
			out, separator = append(append(out, separator...), unquoted(e)...), c.text(1)
		}
	}
	c.setAppended(out)
}

func stringSplit(c *Call) {
	switch out := c.beginList(); {
	case c.isNull(0):
		c.setNull()
	case c.isNull(1) || c.text(0) == "":
		c.setList(out.addText(c.text(0)))
	case c.hasRoom(int64(strings.Count(c.text(0), c.text(1))), elementOverhead):
		for part := range strings.SplitSeq(c.text(0), c.text(1)) {
			out = out.addText(part)
		}
		c.setList(out)
	}
}

// zip returns a list for each place in the longest argument: that place from 1, and the element of each argument.
func zip(c *Call) {
	lists, longest := make([][]string, len(c.Args)), 0
	for i := range lists {
		lists[i] = append(lists[i], c.list(i)...)
		longest = max(longest, len(lists[i]))
	}
	out := c.beginList()
	for i := range longest {
		out = append(out, '[').addInt(int64(i + 1))
		for _, elements := range lists {
			if i < len(elements) {
				out = out.add(elements[i])
			} else {
				out = out.add("null")
			}
		}
		out = append(out.end(']'), ',')
	}
	c.setList(out)
}

// series takes the start, the end, the step, and whether the end is included.
func series(c *Call) {
	out, end, step := c.beginList(), c.int(1), c.int(2)
	if step == 0 {
		c.fail("the step of a series must not be 0")
		return
	}
	start := c.int(0)
	count := min(max((float64(end)-float64(start))/float64(step), 0), ops.MaxGenerated)
	digits := max(len(strconv.FormatInt(start, 10)), len(strconv.FormatInt(end, 10)))
	if !c.hasRoom(int64(count), digits+len(",")) {
		return
	}
	var overflow error
	for n := start; overflow == nil && (n == end && c.bool(3) || n != end && n < end == (step > 0)); n = ops.AddInt(&overflow, n, step) {
		out = out.addInt(n)
	}
	c.setList(out)
}

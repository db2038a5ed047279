package sqlfn

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/pipeline/expr/ops"
)

// These functions compute with the elements of lists. Those that order them take true if the elements are numbers.

func listFunctions() map[string]*Func {
	return map[string]*Func{
		"list_count":    {"j>i", 0, nil, func(c *Call) { c.setInt(int64(len(c.values(0)))) }},
		"list_int_sum":  {"j>i", CanFail | ReturnsNull, nil, sumIntegers},
		"list_sum":      {"j>f", CanFail | ReturnsNull, nil, sumFloats},
		"list_sort":     {"jb>j", CanFail, nil, listSort},
		"list_distinct": {"jb>j", CanFail, nil, listDistinct},
		"list_has_any":  {"jj>b", 0, nil, func(c *Call) { c.setBool(anyElement(c, true)) }},
		"list_has_all":  {"jj>b", 0, nil, func(c *Call) { c.setBool(!anyElement(c, false)) }},
	}
}

// values is like list, without the nulls.
func (c *Call) values(arg int) []string {
	return slices.DeleteFunc(c.list(arg), func(e string) bool { return e == "null" })
}

func (c *Call) number(element string) float64 {
	f, err := strconv.ParseFloat(unquoted(element), 64)
	if err != nil {
		c.fail("%w %.100q to a number", ops.ErrConvert, element)
	}
	return f
}

func sumIntegers(c *Call) {
	values, sum := c.values(0), int64(0)
	for _, e := range values {
		sum = ops.AddInt(&c.err, sum, ops.IntOfString(&c.err, e))
	}
	if c.setInt(sum); len(values) == 0 {
		c.setNull()
	}
}

func sumFloats(c *Call) {
	values, sum := c.values(0), 0.0
	for _, e := range values {
		sum += c.number(e)
	}
	if c.setFloat(sum); len(values) == 0 {
		c.setNull()
	}
}

func (c *Call) compareElements(a, b string) int {
	if !c.bool(1) {
		return strings.Compare(unquoted(a), unquoted(b))
	}
	x, y := c.number(a), c.number(b)
	if x == y && math.Abs(x) >= 1<<53 { // Floats do not tell such integers apart.
		i, isInt := ops.TryInt(a)
		if k, ok := ops.TryInt(b); ok && isInt {
			return cmp.Compare(i, k)
		}
	}
	return cmp.Compare(-y, -x) // NaN comes last.
}

func listSort(c *Call) {
	values := c.values(0)
	slices.SortFunc(values, c.compareElements)
	c.setList(c.beginList().addAll(values).addAll(slices.Repeat([]string{"null"}, len(c.elements)-len(values))))
}

// listDistinct also sorts the elements.
func listDistinct(c *Call) {
	values := c.values(0)
	slices.SortFunc(values, c.compareElements)
	c.setList(c.beginList().addAll(slices.CompactFunc(values, func(a, b string) bool { return c.compareElements(a, b) == 0 })))
}

// anyElement reports whether some element of the second list is in the first, or is not in it.
func anyElement(c *Call, isInFirst bool) bool {
	second := slices.Clone(c.values(1))
	first := c.list(0)
	return slices.ContainsFunc(second, func(e string) bool { return position(first, e) > 0 == isInFirst })
}

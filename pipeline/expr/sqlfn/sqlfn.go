// Package sqlfn implements the scalar functions of SQL that expressions lack, or that have other rules there.
//
// Package sql prints calls of them, with Prefix before the name, and docs/pipelines/sql-functions.md describes them.
// They are not part of the documented expression language, but plans contain their names, so a name keeps its meaning.
//
// A function works on one row. It reads its arguments from vectors and writes its result into one, so most
// functions allocate nothing.
package sqlfn

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
)

// Prefix starts the name of each function in an expression.
const Prefix = "sql_"

// Func is a scalar function.
type Func struct {
	// Signature has a letter for each parameter, then > and a letter for the result: bool, integer, float, text, when (a
	// time), span (a duration), JSON, or any kind. A + repeats the last parameter. The result a has the type of the
	// first argument, and the result d is a decimal whose scale is the second argument. The result x is a binary value.
	Signature string
	Traits    Traits
	// Prepare, unless it is nil, compiles the second argument, which is a pattern or a format.
	Prepare func(string) (any, error)
	apply   func(*Call)
}

// Traits is a set of properties of a function.
type Traits uint8

// The properties of functions.
const (
	CanFail       Traits = 1 << iota
	ReturnsNull          // even if no argument is null
	TakesNulls           // otherwise a null argument makes the result null
	TakesInfinity        // otherwise the engine keeps infinite times from the function
)

// AcceptsInfinity reports whether the function may get an infinite time. One for values of any kind only compares them.
func (f *Func) AcceptsInfinity() bool {
	return f.Traits&TakesInfinity != 0 || !strings.Contains(f.Signature, "w")
}

var functions = sync.OnceValue(func() map[string]*Func {
	all := map[string]*Func{}
	for _, group := range []map[string]*Func{textFunctions(), patternFunctions(), numberFunctions(), timeFunctions(), conversions(), nestedFunctions(), listFunctions(), binaryFunctions()} {
		maps.Copy(all, group)
	}
	return all
})

// Find returns the function with a name that starts with Prefix, or nil.
func Find(name string) *Func {
	if name, ok := strings.CutPrefix(name, Prefix); ok {
		return functions()[name]
	}
	return nil
}

// Call is the state of one call in an expression. It is not safe for concurrent use.
type Call struct {
	Args []*vector.Vector
	Out  vector.Vector
	// Batch has the rows. It may be divided if the results are long.
	Batch *vector.Batch

	row       int
	generated int // the bytes that hasRoom has granted for the batch
	err       error
	// prepared is the result of Func.Prepare for the text source.
	prepared any
	source   string
	cache    map[string]any
	elements []string
}

// maxCached limits the computed patterns that a call keeps.
const maxCached = 64

// Apply sets the given rows of c.Out, whose words must be zero: a function may set nothing to return 0, false or "".
// It calls fail for each row that has an error.
func (f *Func) Apply(c *Call, rows []int32, fail func(row int32, err error)) {
	c.generated = 0
	for _, row := range rows {
		if c.row = int(row); f.Prepare != nil && (c.prepared == nil || c.text(1) != c.source) {
			c.prepare(f, strings.Clone(c.text(1)))
		}
		if c.err == nil {
			f.apply(c)
		}
		if c.err != nil {
			fail(row, c.err)
			c.err = nil
		}
	}
}

func (c *Call) prepare(f *Func, source string) {
	if c.source, c.prepared = source, c.cache[source]; c.prepared != nil {
		return
	}
	prepared, err := f.Prepare(source)
	if c.err = err; err != nil {
		return
	}
	if c.cache == nil || len(c.cache) == maxCached {
		c.cache = map[string]any{}
	}
	c.prepared, c.cache[source] = prepared, prepared
}

func (c *Call) isNull(arg int) bool    { return c.Args[arg].IsNull(c.row) }
func (c *Call) bool(arg int) bool      { return c.int(arg) != 0 }
func (c *Call) int(arg int) int64      { return c.Args[arg].N[c.row] }
func (c *Call) float(arg int) float64  { return c.Args[arg].Float(c.row) }
func (c *Call) text(arg int) string    { return c.Args[arg].String(c.row) }
func (c *Call) bytes(arg int) []byte   { return c.Args[arg].Bytes(c.row) }
func (c *Call) time(arg int) time.Time { return c.Args[arg].Time(c.row) }

func (c *Call) setNull()            { c.Out.SetNull(c.row) }
func (c *Call) setBool(v bool)      { c.setInt(int64(vector.Bit(v))) }
func (c *Call) setInt(v int64)      { c.Out.N[c.row] = v }
func (c *Call) setFloat(v float64)  { c.setInt(vector.FloatWord(v)) }
func (c *Call) setText(v string)    { c.Out.SetString(c.row, v) }
func (c *Call) setTime(v time.Time) { c.Out.SetTime(c.row, v) }

// setAppended sets the result to the text that has been appended to c.Out.Data to give data.
func (c *Call) setAppended(data []byte) {
	start := len(c.Out.Data)
	c.Out.Data = data
	c.Out.EndText(c.row, start)
}

func (c *Call) fail(format string, args ...any) { c.err = fmt.Errorf(format, args...) }

// hasRoom reports whether the result may have count more parts of the given size than the arguments. If not, the row
// fails. The rows of a batch that cannot be divided share the limit.
func (c *Call) hasRoom(count int64, size int) bool {
	if c.err != nil || size <= 0 {
		return c.err == nil
	}
	if c.err = ops.CheckSize(count, size); c.err != nil {
		return false
	}
	total := c.generated + int(count)*size
	c.Batch.CheckText(total)
	if c.err = ops.CheckSize(1, total); c.err != nil {
		return false
	}
	c.generated = total
	return true
}

// view returns b as a string, which is valid as long as b is unchanged.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

package expr

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// Fragment is a part of the text of an aggregate or window call.
type Fragment struct {
	Text string
	At   int // the offset of Text in bytes
}

// Option is a named argument, such as by=[day].
type Option struct{ Key, Value Fragment }

// CallSyntax is an aggregate or window call whose arguments have not been parsed yet.
type CallSyntax struct {
	Fragment
	Name    string
	Args    []Fragment
	Options []Option
}

// ParseFunc parses and type-checks an argument.
type ParseFunc func(Fragment) (*Node, error)

// CallError is a mistake in an aggregate or window call.
type CallError struct {
	Fragment
	Message, Hint string
	WrongType     bool
}

// Error implements error.
func (e *CallError) Error() string { return e.Message }

// Errorf returns an error at the fragment.
func (f Fragment) Errorf(hint, format string, args ...any) *CallError {
	return &CallError{Fragment: f, Message: fmt.Sprintf(format, args...), Hint: hint}
}

// slice returns the bytes [from, to) without the spaces around them.
func (f Fragment) slice(from, to int) Fragment {
	text := strings.TrimLeftFunc(f.Text[from:to], unicode.IsSpace)
	return Fragment{strings.TrimSpace(text), f.At + to - len(text)}
}

// unquoted yields the offset of each character that is outside quotes, and the number of brackets around it. A bracket
// is outside its own pair.
func (f Fragment) unquoted(yield func(at, depth int) bool) {
	code := []rune(plainQuotes(f.Text))
	i, quoteEnd, depth := -1, -1, 0
	for at := range f.Text {
		if i++; i <= quoteEnd {
			continue
		}
		switch code[i] {
		case '`': // A backslash is an ordinary character here.
			quoteEnd = i + 1 + slices.Index(code[i+1:], '`')
			continue
		case '"', '\'':
			quoteEnd = closingQuote(code, i)
			continue
		case ')', ']', '}':
			depth--
		}
		if !yield(at, depth) {
			return
		}
		if strings.ContainsRune("([{", code[i]) {
			depth++
		}
	}
}

func (f Fragment) splitAtCommas() (parts []Fragment) {
	if f.Text == "" {
		return nil
	}
	from := 0
	for at, depth := range f.unquoted {
		if depth == 0 && f.Text[at] == ',' {
			parts, from = append(parts, f.slice(from, at)), at+1
		}
	}
	return append(parts, f.slice(from, len(f.Text)))
}

// Elements returns the elements of a list in square brackets. Any other fragment is its own only element.
func (f Fragment) Elements() []Fragment {
	if strings.HasPrefix(f.Text, "[") && strings.HasSuffix(f.Text, "]") {
		return f.slice(1, len(f.Text)-1).splitAtCommas()
	}
	return []Fragment{f}
}

// AsOption splits a fragment of the form name=value.
func (f Fragment) AsOption() (_ Option, ok bool) {
	key, value, found := strings.Cut(f.Text, "=")
	if !found || strings.HasPrefix(value, "=") {
		return Option{}, false
	}
	o := Option{f.slice(0, len(key)), f.slice(len(key)+1, len(f.Text))}
	return o, o.Key.Text != "" && strings.TrimFunc(o.Key.Text, isWordChar) == ""
}

// leadingCall returns the call with which the fragment starts.
func (f Fragment) leadingCall() (c CallSyntax, ok bool) {
	c.Name = f.Text[:len(f.Text)-len(strings.TrimLeftFunc(f.Text, isWordChar))]
	rest := f.slice(len(c.Name), len(f.Text))
	if c.Name == "" || !strings.HasPrefix(rest.Text, "(") {
		return c, false
	}
	for at, depth := range rest.unquoted {
		if depth > 0 || rest.Text[at] != ')' {
			continue
		}
		c.Fragment = f.slice(0, rest.At-f.At+at+1)
		for _, arg := range rest.slice(1, at).splitAtCommas() {
			if o, ok := arg.AsOption(); ok {
				c.Options = append(c.Options, o)
			} else {
				c.Args = append(c.Args, arg)
			}
		}
		return c, true
	}
	return c, false
}

// SplitCall splits src if it is exactly one call.
func SplitCall(src string) (c CallSyntax, ok bool) {
	whole := Fragment{Text: src}.slice(0, len(src))
	c, ok = whole.leadingCall()
	return c, ok && c.Text == whole.Text
}

// FindAggregates returns the outermost aggregate calls in an expression such as sum(a) / sum(b).
func FindAggregates(src string) (calls []CallSyntax) {
	whole, next := Fragment{Text: src}, 0
	for at := range whole.unquoted {
		if at < next {
			continue
		}
		next = len(src) - len(strings.TrimLeftFunc(src[at:], isWordChar))
		if !slices.Contains(Aggregates, src[at:next]) {
			continue
		}
		// With several arguments, min and max are the ordinary functions.
		if c, ok := whole.slice(at, len(src)).leadingCall(); ok && (len(c.Args) < 2 || c.Name != "min" && c.Name != "max") {
			calls, next = append(calls, c), at+len(c.Text)
		}
	}
	return calls
}

// TakeOption removes an option from the call, and returns its value.
func (c *CallSyntax) TakeOption(key string) (value Fragment, found bool) {
	i := slices.IndexFunc(c.Options, func(o Option) bool { return o.Key.Text == key })
	if i < 0 {
		return value, false
	}
	value, c.Options = c.Options[i].Value, slices.Concat(c.Options[:i], c.Options[i+1:])
	return value, true
}

// CheckNoOptions returns an error if any option has not been taken.
func (c *CallSyntax) CheckNoOptions() error {
	if len(c.Options) == 0 {
		return nil
	}
	key := c.Options[0].Key
	return key.Errorf("see docs/pipelines/aggregates.md for the options; to compare values, write a == b", "unexpected option %s= in this call of %s", key.Text, c.Name)
}

// String prints the call from its parts.
func (c *CallSyntax) String() string {
	var parts []string
	for _, a := range c.Args {
		parts = append(parts, a.Text)
	}
	for _, o := range c.Options {
		parts = append(parts, o.Key.Text+"="+o.Value.Text)
	}
	return c.Name + "(" + strings.Join(parts, ", ") + ")"
}

// QuoteColumn returns the expression for a column with any name.
func QuoteColumn(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

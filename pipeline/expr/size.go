package expr

import (
	"fmt"
	"strings"

	"github.com/expr-lang/expr/conf"
	"github.com/expr-lang/expr/file"
	"github.com/expr-lang/expr/parser"
	"github.com/expr-lang/expr/parser/lexer"
)

// The expr-lang parser has limits of its own, but its errors do not say what to change. checkSize therefore applies
// the limits before parsing.
const (
	// MaxParts limits the total number of values and operators in an expression.
	MaxParts = 10000
	// MaxDepth limits the nesting depth of brackets. It is two less than parser.MaxNesting, because the parser also
	// counts the whole expression and the innermost operand as levels.
	MaxDepth = 9998
)

// parse is like parser.Parse, but is safe for input of any length and nesting depth.
func parse(src string) (*parser.Tree, error) {
	if err := checkSize(src); err != nil {
		return nil, err
	}
	if strings.HasPrefix(src, TypedTree+"(") { // It is flat, and most of its nodes are names of types.
		return parser.ParseWithConfig(src, &conf.Config{})
	}
	return parser.Parse(src)
}

// checkSize returns an error for the first token that exceeds a limit. It leaves syntax errors to the parser.
func checkSize(src string) error {
	l := lexer.New()
	l.Reset(file.NewSource(src))
	depth, operators := 0, 0
	for {
		t, err := l.Next()
		if err != nil {
			return nil // the parser reports the error
		}
		switch {
		case t.Kind == lexer.EOF:
			return nil
		case t.Is(lexer.Bracket, "(", "[", "{"):
			depth++
		case t.Kind == lexer.Bracket:
			depth--
		case t.Is(lexer.Operator, ",", ";", ":"):
		case t.Kind == lexer.Operator:
			operators++ // each operator creates at least one node
		}
		switch {
		case depth > MaxDepth:
			err = fmt.Errorf("brackets are nested more than %d levels deep; use fewer, or split the expression into several steps", MaxDepth)
		case operators > MaxParts:
			err = fmt.Errorf("the expression has more than %d operators; split it into several steps", MaxParts)
		default:
			continue
		}
		return &PositionError{From: t.From, To: t.To, Err: err}
	}
}

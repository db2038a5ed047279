package service

import "context"

// Caller is the authenticated caller of an RPC, with only those of its roles that the RPC's rule allows.
type Caller interface {
	// String returns the caller's name in the audit log, such as operator:alice or node:n1.
	String() string
	// Node returns the name of the calling node, or "" if the caller is not a node.
	Node() string
	// IsOperator reports whether the caller has the role Operator.
	IsOperator() bool
	// InHerd reports whether the caller may make this call in a herd.
	InHerd(herd string) bool
	// SeesPersonal reports whether the caller may read a herd's personal data without masks.
	SeesPersonal(herd string) bool
	// Listed returns the herds that a list shows: the requested herd, else all herds of the caller. An empty name in
	// the result stands for every herd.
	Listed(requested string) []string
}

type callerKey struct{}

// WithCaller returns the context of an RPC by c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller of the RPC that ctx belongs to. Outside an RPC the caller is anonymous and has no herd.
func CallerOf(ctx context.Context) Caller {
	if c, ok := ctx.Value(callerKey{}).(Caller); ok {
		return c
	}
	return nobody{}
}

type nobody struct{}

func (nobody) String() string           { return Anonymous.String() }
func (nobody) Node() string             { return "" }
func (nobody) IsOperator() bool         { return false }
func (nobody) InHerd(string) bool       { return false }
func (nobody) SeesPersonal(string) bool { return false }
func (nobody) Listed(string) []string   { return nil }

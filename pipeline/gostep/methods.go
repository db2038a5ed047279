package gostep

import (
	"io"
	"reflect"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/sdk"
)

// instance is the receiver of a step that is a method.
type instance struct {
	value any
	ctx   *sdk.Context

	opening sync.Once
	openErr error
	opened  bool
}

func (in *instance) open() error {
	in.opening.Do(func() {
		if v, ok := in.value.(interface{ Open(*sdk.Context) error }); ok {
			in.openErr = runError(v.Open(in.ctx))
		}
		in.opened = in.openErr == nil
	})
	return in.openErr
}

// Close calls the value's Close method, if the value has been opened.
func (in *instance) Close() error {
	if v, ok := in.value.(io.Closer); ok && in.opened {
		return runError(v.Close())
	}
	return nil
}

// receiver connects an operator to its instance. It is empty if the step is a plain function.
type receiver struct {
	instance *instance
	shared   bool // the operator.Host closes the instance
}

func (o *receiver) setReceiver(r receiver) { *o = r }

// Connect implements operator.Opener.
func (o *receiver) Connect() error {
	if o.instance == nil {
		return nil
	}
	return o.instance.open()
}

// End implements operator.Ender.
func (o *receiver) End() error {
	if o.instance == nil || o.shared {
		return nil
	}
	return o.instance.Close()
}

// HasClose reports whether the step is a method of a type that has a Close method.
func (o *receiver) HasClose() bool {
	if o.instance == nil {
		return false
	}
	_, ok := o.instance.value.(io.Closer)
	return ok
}

// Of binds a step that is a method of T. Each slice gets its own T, with its fields set from the step's settings in
// the plan. The tasks of a process share one T, unless the step has key=: what it remembers of the keys of a failed
// task must not affect the next attempt.
func Of[T any](method func(*T) operator.Bind) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		value := new(T)
		for _, x := range s.Block.Step.Settings {
			if err := setField(reflect.ValueOf(value).Elem().FieldByName(x.Name), x, s.Env); err != nil {
				return nil, errs.E(errs.Invalid, "set "+x.Name, "%w", err)
			}
		}
		r := receiver{instance: &instance{value: value, ctx: s.Ctx}}
		if s.Host != nil && s.Host.RunsTasks && s.Block.Step.SpreadBy == nil {
			r = receiver{instance: operator.Shared(s.Host, s.Block.Name, func() *instance { return r.instance }), shared: true}
		}
		op, err := method(r.instance.value.(*T))(s)
		if err == nil {
			op.(interface{ setReceiver(receiver) }).setReceiver(r)
		}
		return op, err
	}
}

func setField(field reflect.Value, x plan.Named, env operator.Env) error {
	text, err := env.Expand(x.Expr)
	if err != nil {
		return err
	}
	v, err := rule.Value(x.Type, "", text)
	if err == nil {
		field.Set(reflect.ValueOf(v).Convert(field.Type()))
	}
	return err
}

package gostep

import (
	"io"
	"reflect"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/sdk"
)

// owner is the value whose method a step is. It is empty for a function.
type owner struct {
	value any
	ctx   *sdk.Context
}

func (o *owner) own(value any, ctx *sdk.Context) { o.value, o.ctx = value, ctx }

// Connect implements operator.Opener.
func (o *owner) Connect() error {
	if v, ok := o.value.(interface{ Open(*sdk.Context) error }); ok {
		return failed(v.Open(o.ctx))
	}
	return nil
}

// End implements operator.Ender.
func (o *owner) End() error {
	if v, ok := o.value.(io.Closer); ok {
		return failed(v.Close())
	}
	return nil
}

// Of binds a step that is a method of T. Each slice has a T of its own, with the settings of the plan in its fields.
func Of[T any](method func(*T) operator.Bind) operator.Bind {
	return func(s *operator.Setup) (operator.Operator, error) {
		value := new(T)
		for _, x := range s.Block.Step.Settings {
			if err := set(reflect.ValueOf(value).Elem().FieldByName(x.Name), x, s.Env); err != nil {
				return nil, errs.E(errs.Invalid, "set "+x.Name, "%w", err)
			}
		}
		op, err := method(value)(s)
		if err == nil {
			op.(interface{ own(any, *sdk.Context) }).own(value, s.Ctx)
		}
		return op, err
	}
}

func set(field reflect.Value, x plan.Named, env operator.Env) error {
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

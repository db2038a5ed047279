package types

import (
	"encoding/hex"
	"math"
	"time"
)

// Conversion converts a value, which may be null.
type Conversion func(Value) (Value, error)

// Cast returns the conversion of CAST, or nil if there is none.
func Cast(from, to Type) Conversion {
	convert := castValue(from, to)
	if convert == nil {
		return nil
	}
	return func(v Value) (Value, error) {
		if v == nil {
			return nil, nil
		}
		return convert(v)
	}
}

// castValue is like Cast, for values that are not null.
func castValue(from, to Type) Conversion {
	switch {
	case from == to, from == Null, from == Duration && to == Interval, from == Interval && to == Duration:
		return func(v Value) (Value, error) { return v, nil }
	case to == Text:
		return func(v Value) (Value, error) { return from.Format(v), nil }
	case from == Text, from == Literal, from.Kind == EnumKind && to != JSON:
		return func(v Value) (Value, error) { return to.parseRounded(v.(string)) }
	case to == JSON:
		return func(v Value) (Value, error) { return string(from.AppendJSON(nil, v, Type.Format)), nil }
	case from == JSON:
		return func(v Value) (Value, error) { return to.ParseJSON(v.(string), Type.parseRounded) }
	case from.Kind == StructKind && to.Kind == StructKind:
		return castStruct(from, to)
	case from.Kind == StructKind && to.Kind == MapKind:
		return structToMap(from, to)
	case from.IsNested() && from.Kind == to.Kind:
		return castElements(from, to)
	}
	convert := castScalar(from, to)
	if convert == nil {
		return nil
	}
	return func(v Value) (Value, error) {
		converted, ok := convert(v)
		if !ok {
			return nil, to.cannotHold(from.Format(v))
		}
		return converted, nil
	}
}

// parseRounded is like Parse, but a time keeps only the digits of its type.
func (t Type) parseRounded(text string) (Value, error) {
	v, err := t.Parse(text)
	if err != nil {
		return nil, err
	}
	switch v := v.(type) {
	case time.Duration:
		return v.Truncate(time.Microsecond), nil
	case time.Time:
		if t.Unit() >= time.Microsecond {
			v = v.Truncate(time.Microsecond)
		}
		return t.roundTime(v), nil
	}
	return v, nil
}

// Unit returns the resolution of a timestamp.
func (t Type) Unit() time.Duration { return time.Duration(math.Pow10(9 - int(t.Scale))) }

func (t Type) roundTime(v time.Time) time.Time {
	if t == Date {
		return v.Truncate(24 * time.Hour)
	}
	return v.Round(t.Unit())
}

func castScalar(from, to Type) func(Value) (Value, bool) {
	switch {
	case from.IsNumber() && to.IsNumber():
		return func(v Value) (Value, bool) { return castNumber(v, from, to) }
	case from == Boolean && to.IsNumber():
		return func(v Value) (Value, bool) {
			if v.(bool) {
				return castNumber(int64(1), Int64, to)
			}
			return castNumber(int64(0), Int64, to)
		}
	case from.IsNumber() && to == Boolean:
		return func(v Value) (Value, bool) {
			r := from.Rat(v)
			return r == nil || r.Sign() != 0, true
		}
	case from.HasDate() && to.HasDate():
		return func(v Value) (Value, bool) { return to.roundTime(v.(time.Time)), true }
	case from.Kind == TimestampKind && to == Time:
		return func(v Value) (Value, bool) {
			t := Timestamp.roundTime(v.(time.Time))
			return t.Sub(Date.roundTime(t)), !IsInfinite(t)
		}
	case from == Interval && to == Time:
		return func(v Value) (Value, bool) {
			return time.Duration((v.(Span).Micros%Day+Day)%Day) * time.Microsecond, true
		}
	case from == Time && to == Interval:
		return func(v Value) (Value, bool) { return Span{Micros: v.(time.Duration).Microseconds()}, true }
	case from == UUID && to == Binary:
		return func(v Value) (Value, bool) {
			id := v.([16]byte)
			return id[:], true
		}
	case from == Binary && to == UUID:
		return func(v Value) (Value, bool) { return parseUUID(hex.EncodeToString(v.([]byte))) }
	}
	return nil
}

func castElements(from, to Type) Conversion {
	convert := Cast(from.Element(), to.Element())
	if convert == nil {
		return nil
	}
	return func(v Value) (Value, error) {
		elements, err := MapValues(v.([]Value), convert)
		if err != nil || to.Kind != MapKind {
			return elements, err
		}
		return elements, to.CheckKeys(elements)
	}
}

// castStruct matches members by their names. At least one must match, and the others become null.
func castStruct(from, to Type) Conversion {
	var getters []func(source []Value) (Value, error)
	sources := from.Members()
	hasMatch := false
	for _, m := range to.Parts {
		i := from.Find(m.Name)
		if i < 0 {
			getters = append(getters, func([]Value) (Value, error) { return nil, nil })
			continue
		}
		convert := Cast(sources[i].Type, m.Type)
		if convert == nil {
			return nil
		}
		hasMatch = true
		getters = append(getters, func(source []Value) (Value, error) { return convert(source[i]) })
	}
	if !hasMatch {
		return nil
	}
	return func(v Value) (Value, error) {
		return MapValues(getters, func(get func([]Value) (Value, error)) (Value, error) { return get(v.([]Value)) })
	}
}

func structToMap(from, to Type) Conversion {
	var converters []Conversion
	for _, m := range from.Parts {
		convert := Cast(Map(Text, m.Type).Element(), to.Element())
		if convert == nil {
			return nil
		}
		converters = append(converters, convert)
	}
	return func(v Value) (Value, error) {
		var entries []Value
		for i, m := range from.Parts {
			entry, err := converters[i]([]Value{m.Name, v.([]Value)[i]})
			if err != nil {
				return nil, err
			}
			entries = append(entries, entry)
		}
		return entries, to.CheckKeys(entries)
	}
}

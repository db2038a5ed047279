package types

import "strings"

// TryCast is like Cast, but gives null for a value that cannot be converted, or for each such part of a nested value.
func TryCast(v Value, from, to Type) Value {
	if convert := Cast(from, to); convert != nil {
		if converted, err := convert(v); err == nil {
			return converted
		}
	}
	switch {
	case v == nil || !to.IsNested():
		return nil
	case from == JSON && to.Kind == StructKind:
		return tryCastObject(v, to)
	case from == Text || from == JSON:
		outline := to.MapParts(func(Type) Type { return from })
		if outline == to || to.Kind == ListKind && !strings.HasPrefix(strings.TrimSpace(v.(string)), "[") {
			return nil
		}
		return TryCast(TryCast(v, from, outline), outline, to)
	case from.Kind == StructKind && to.Kind == MapKind:
		converted := from.MapParts(func(Type) Type { return to.Members()[1].Type })
		if converted == from {
			return nil
		}
		return TryCast(TryCast(v, from, converted), converted, to)
	case from.Kind != to.Kind:
		return nil
	}
	return tryCastParts(v.([]Value), from, to)
}

func tryCastParts(parts []Value, from, to Type) Value {
	var converted []Value
	if to.Kind == StructKind {
		for _, m := range to.Parts {
			var part Value
			if i := from.Find(m.Name); i >= 0 {
				part = TryCast(parts[i], from.Members()[i].Type, m.Type)
			}
			converted = append(converted, part)
		}
		return converted
	}
	for _, part := range parts {
		converted = append(converted, TryCast(part, from.Element(), to.Element()))
	}
	if to.Kind == MapKind && to.CheckKeys(converted) != nil {
		return nil
	}
	return converted
}

// tryCastObject ignores the members that a struct lacks.
func tryCastObject(object Value, to Type) Value {
	entries, ok := TryCast(object, JSON, Map(Text, JSON)).([]Value)
	if !ok {
		return nil
	}
	members := to.Members()
	converted := make([]Value, len(members))
	for _, entry := range entries {
		pair := entry.([]Value)
		if i := to.Find(pair[0].(string)); i >= 0 {
			converted[i] = TryCast(pair[1], JSON, members[i].Type)
		}
	}
	return converted
}

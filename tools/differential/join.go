package differential

import (
	"fmt"
	"slices"
	"strings"
)

// join joins the stream with a new source, whose keys have the types and mostly the values of the stream's.
func join(t *trial, d dice, name string, in stream) stream {
	suitable := slices.DeleteFunc(in.where(keys), func(c column) bool { return c.stored == "" && c.kind != text && c.kind != truth })
	left := d.columns(suitable, pick(d, 1, 1, 2, 3))
	if len(left) == 0 {
		return in
	}
	kind := pick(d, "inner", "inner", "left", "left", "semi", "anti", "right", "full")
	if in.rows > 20_000 {
		kind = "semi"
	}
	var given []column
	var on, equal, dropped []string
	for i, l := range left {
		key := name + "r_id"
		if !l.serial || i > 0 {
			given = append(given, keyFor(d.fork(), fmt.Sprint(name, "r_key", i), l))
			key = given[len(given)-1].name
		}
		on, equal, dropped = append(on, `"`+l.name+"="+key+`"`), append(equal, l.name+" = "+key), append(dropped, key)
	}
	// Two large sides would give too many rows, unless the key is an id.
	large := left[0].serial && in.rows > 1000 || in.rows < 20 && d.oneIn(40)
	right := t.source(d.fork(), name+"r", given, large)
	if d, ok := d.part(); ok && d.oneIn(4) {
		right = filter(t, d, name+"_filtered", right)
	}
	args := []string{"with=" + right.name, "on=[" + list(on) + "]", "kind=" + kind}
	from := fmt.Sprintf("%s l %%s JOIN %s r ON %s", in.name, right.name, strings.Join(equal, " AND "))
	if c, ok := d.column(in.where(string(integer))); ok && d.oneIn(4) && slices.Contains(names(right.columns), name+"r_id") && !slices.Contains(dropped, name+"r_id") {
		args = append(args, fmt.Sprintf(`where="(%s ?? 0) < %sr_id"`, c.name, name))
		from += fmt.Sprintf(" AND coalesce(%s, 0) < %sr_id", c.name, name)
	}
	if d.oneIn(2) && kind == "inner" {
		args = append(args, "on_error=skip")
	} else if kind == "inner" {
		t.notes = append(t.notes, fmt.Sprintf("SELECT '%s' AS _note FROM "+from, name, "ANTI"))
	}
	t.step("join", name, in.name, args...)
	out := in.next(name)
	if kind == "semi" || kind == "anti" {
		t.table(name, "FROM "+from, kind)
		return out
	}
	values := names(out.columns)
	for i := range out.columns {
		if c := &out.columns[i]; kind == "right" || kind == "full" {
			// The rows that only the right side has bring their own keys.
			if k := slices.Index(names(left), c.name); k >= 0 {
				values[i] = fmt.Sprintf("coalesce(%[1]s, %[2]s) AS %[1]s", c.name, dropped[k])
			}
			c.serial, c.stored = false, ""
		}
	}
	for _, c := range right.columns {
		if !slices.Contains(dropped, c.name) {
			c.nullable, c.serial = c.nullable || kind == "left", false
			out.columns, values = append(out.columns, c), append(values, c.name)
		}
	}
	if !left[0].serial {
		out.rows *= max(right.rows/2, 1)
	}
	t.table(name, "SELECT coalesce(l._order, (SELECT coalesce(max(_order), 0) + 1 FROM %s)) * 10000 + coalesce(r._order, 0) AS _order, %s FROM "+from, in.name, list(values), kind)
	return out
}

// keyFor makes the column of the right side that is compared with l.
func keyFor(d dice, name string, l column) column {
	stored := l.stored
	if stored == "" {
		stored = map[kind]string{text: "string", truth: "bool"}[l.kind]
	}
	s, _ := storageOf(stored)
	c := newColumn(d, name, s)
	c.palette = slices.DeleteFunc(slices.Concat(c.palette[:1], l.palette, s.usual[:1]), func(v string) bool { return v == "" })
	return c
}

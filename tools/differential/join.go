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
	kind := pick(d, "inner", "inner", "left", "left", "semi", "anti")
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
	for _, c := range right.columns {
		if !slices.Contains(dropped, c.name) {
			c.nullable, c.serial = c.nullable || kind == "left", false
			out.columns = append(out.columns, c)
		}
	}
	if !left[0].serial {
		out.rows *= max(right.rows/2, 1)
	}
	t.table(name, "SELECT l._order * 10000 + coalesce(r._order, 0) AS _order, %s FROM "+from, list(names(out.columns)), kind)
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

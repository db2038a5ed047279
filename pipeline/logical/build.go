package logical

// Where filters a relation, unless there are no conditions.
func Where(in Relation, conditions ...*Expr) Relation {
	if len(conditions) == 0 {
		return in
	}
	return &Filter{in, conditions}
}

// NewJoin returns a join, and records which columns it can make null.
func NewJoin(at int, kind JoinKind, left, right Relation, conditions ...*Expr) Relation {
	var optional []*Column
	if kind == LeftJoin || kind == FullJoin || kind == AsOfJoin {
		optional = Outputs(right)
	}
	if kind == FullJoin {
		optional = append(optional, Outputs(left)...)
	}
	for _, c := range optional {
		c.Nullable = true
	}
	return &Join{kind, left, right, conditions, at}
}

// Extend adds a new column for each value.
func Extend(in Relation, values ...*Expr) (Relation, []*Column) {
	if len(values) == 0 {
		return in, nil
	}
	d := &Derive{In: in, Values: values}
	for _, v := range values {
		c := &Column{Hint: "value", Type: v.Type, Nullable: v.Nullable()}
		if v.Op == OpColumn {
			c.Hint, c.Origin = v.Column.Hint, v.Column.Origin
		}
		d.Columns = append(d.Columns, c)
	}
	return d, d.Columns
}

// Materialize is like Extend, but uses the columns of in where it can.
func Materialize(in Relation, values ...*Expr) (Relation, []*Column) {
	if len(values) == 0 {
		return in, nil
	}
	columns := make([]*Column, len(values))
	var computed []*Expr
	for i, v := range values {
		if v.Column != nil && hasOutput(in, v.Column) {
			columns[i] = v.Column
		} else {
			computed = append(computed, v)
		}
	}
	in, added := Extend(in, computed...)
	for i := range columns {
		if columns[i] == nil {
			columns[i], added = added[0], added[1:]
		}
	}
	return in, columns
}

// Refs returns a reference to each column.
func Refs(at int, columns ...*Column) []*Expr {
	list := make([]*Expr, len(columns))
	for i, c := range columns {
		list[i] = ColumnRef(c, at)
	}
	return list
}

// ResultColumns returns the column of each call.
func ResultColumns(calls []Result) (columns []*Column) {
	for _, c := range calls {
		columns = append(columns, c.Column)
	}
	return columns
}

// ResultArgs returns the arguments of all calls.
func ResultArgs(calls []Result) (args []*Expr) {
	for _, c := range calls {
		args = append(args, c.Args...)
	}
	return args
}

// SortColumns returns the column of each key.
func SortColumns(keys []SortKey) (columns []*Column) {
	for _, k := range keys {
		columns = append(columns, k.Column)
	}
	return columns
}

package table

// TypesByName returns the name of the type of each column.
func (s Schema) TypesByName() map[string]string {
	types := make(map[string]string, len(s.Fields))
	for _, c := range s.Columns() {
		types[c.Name] = c.Type
	}
	return types
}

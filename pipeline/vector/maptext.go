package vector

// MapText sets v to the converted texts of src, and keeps its nulls.
func (v *Vector) MapText(src *Vector, convert func(string) string) {
	v.Reset(Text, len(src.N))
	for row := range src.N {
		if src.IsNull(row) {
			v.SetNull(row)
		} else {
			v.SetString(row, convert(src.String(row)))
		}
	}
}

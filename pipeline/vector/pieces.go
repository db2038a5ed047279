package vector

// maxBatchText is the size of a column's text from which a batch is divided. Rows can share one long value, and a
// function can generate one, so the number of rows does not limit the memory that a batch needs.
const maxBatchText = 16 << 20

// oversized is the value of the panic with which CheckText abandons the preparation of a batch.
type oversized struct{}

// InPieces calls prepare and then use with the batch. If prepare finds the batch too large, it calls them with
// consecutive parts of the batch instead. prepare must therefore have no effect that a repetition does not replace.
func (b *Batch) InPieces(prepare func(*Batch), use func(*Batch) error) error {
	if b.Fits(prepare) {
		return use(b)
	}
	rows := Rows(b.Len)
	var half Batch
	for _, part := range [][]int32{rows[:b.Len/2], rows[b.Len/2:]} {
		half.Pick(b, part, nil)
		if err := half.InPieces(prepare, use); err != nil {
			return err
		}
	}
	return nil
}

// Fits calls prepare with the batch, and reports whether it has finished. CheckText ends it early.
func (b *Batch) Fits(prepare func(*Batch)) (fits bool) {
	b.isDivisible = b.Len > 1
	defer func() {
		b.isDivisible = false
		if v := recover(); v != nil && v != (oversized{}) {
			panic(v)
		}
	}()
	prepare(b)
	return true
}

// CheckText is called before a column with that many bytes of text is made for the batch. Within Fits, it does not
// return if the batch should be divided first.
func (b *Batch) CheckText(bytes int) {
	if bytes > maxBatchText && b.isDivisible {
		panic(oversized{})
	}
}

// CheckColumns calls CheckText for each loaded column.
func (b *Batch) CheckColumns() {
	for _, c := range b.Cols {
		if c != nil {
			b.CheckText(c.TextSize(nil))
		}
	}
}

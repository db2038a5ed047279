package state

// Scan moves the cursor to the first key at or after position from, which is 0 at first. It returns the position at
// which to continue, and false if there are no more keys. Keys may be set and removed during a scan, but a key that
// was set may be visited again. Writing a section or calling Compact invalidates all positions.
func (t *Table) Scan(from int64) (next int64, ok bool) {
	for offset := max(from, 8); offset < t.end; {
		r := t.readHeader(offset)
		if r.flags&dead == 0 {
			t.key = t.log.read(t.key[:0], offset+headerSize, r.keyLen)
			return offset + r.size(), t.find()
		}
		offset += r.size()
	}
	return 0, false
}

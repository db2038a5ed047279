package plan

// ReadOptions describes the format of a source's file. Options that are left empty are detected from the file.
type ReadOptions struct {
	Delimiter string   `json:"delimiter,omitempty"` // csv: a single byte
	NoHeader  bool     `json:"no_header,omitempty"` // csv: the file has the contract's columns, in contract order
	Encoding  string   `json:"encoding,omitempty"`  // such as windows-1252
	Null      []string `json:"null,omitempty"`      // strings that represent a missing value
	// InferredNullMarkers lists the missing-value markers that were detected in a sample from the start of the file.
	// They apply only to non-string columns, because in a string column a marker such as NA may be real data, for
	// example a country code.
	InferredNullMarkers []string `json:"null_words,omitempty"`
	Decimal             string   `json:"decimal,omitempty"`     // csv: decimal separator
	Thousands           string   `json:"thousands,omitempty"`   // csv: digit group separator
	Compression         string   `json:"compression,omitempty"` // gzip, zstd or none; a source can also read bzip2, xz or zip
	// Inferred is true if the numeric columns of a CSV file were inferred from a sample. If a value such as 01234
	// then appears after the sample, it is not accepted as a number, because its leading zero would be lost.
	Inferred bool `json:"inferred,omitempty"`
	// Partitions is true if directory names such as day=2024-05-01 supply columns for the files below them. A sink
	// then omits those columns from its files.
	Partitions bool `json:"partitions,omitempty"`

	// Bytes lists the Parquet columns that have no logical type in the file and contain binary data rather than
	// text.
	Bytes []string `json:"bytes,omitempty"`
	// Nested is true if a Parquet file contains structs or maps.
	Nested bool `json:"nested,omitempty"`
	// Unpack is true if the files may be compressed with bzip2 or xz, or may be ZIP archives.
	Unpack bool   `json:"unpack,omitempty"`
	Member string `json:"member,omitempty"` // file to read from a ZIP archive
	// SourceFormat is the format of the input file: xlsx, xml or fixed. It is set only if the file is converted to
	// Block.Format while it is read.
	SourceFormat string `json:"form,omitempty"`
	Sheet        string `json:"sheet,omitempty"`   // xlsx
	Element      string `json:"element,omitempty"` // xml: name of the elements that represent rows
	Widths       []int  `json:"widths,omitempty"`  // fixed: column widths in characters

	TableOptions
}

// HasOptions reports whether any option is set.
func (r *ReadOptions) HasOptions() bool {
	hasFlag := r.Inferred || r.NoHeader || r.Partitions || r.Nested
	hasText := r.Delimiter+r.Encoding+r.Decimal+r.Thousands+r.Compression != ""
	hasList := len(r.Null)+len(r.InferredNullMarkers)+len(r.Bytes) > 0
	return hasFlag || hasText || hasList || r.NeedsExtraDecoder() || !r.isZero()
}

// NeedsExtraDecoder reports whether the options require a decoder that only some engine binaries link.
func (r *ReadOptions) NeedsExtraDecoder() bool { return r.Unpack || r.SourceFormat != "" }

// FileOptions returns the block's file format options, or the zero value if it has none.
func (b *Block) FileOptions() ReadOptions {
	if b.ReadOptions == nil {
		return ReadOptions{}
	}
	return *b.ReadOptions
}

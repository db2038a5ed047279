package iceberg

import (
	"cmp"
	"fmt"
	"math"

	zstdlevel "github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/compress/brotli"
	"github.com/parquet-go/parquet-go/compress/gzip"
	"github.com/parquet-go/parquet-go/compress/zstd"
)

// parquetSettings says how data files or delete files are written.
type parquetSettings struct {
	codec                                     compress.Codec
	rowGroupBytes, pageBytes, dictionaryBytes int
	bloomFilters                              []parquet.BloomFilterColumn
	metrics                                   map[int]metricsMode // by field ID
	defaultMetrics                            metricsMode
}

// metricsMode says what a manifest records about a column. A positive value is the length of the bounds.
type metricsMode int

const (
	noMetrics   metricsMode = -1
	onlyCounts  metricsMode = 0
	fullMetrics metricsMode = math.MaxInt
)

// defaultParquet also holds the largest sizes that fit the memory budget. Its codec has a pool of encoders, which all
// files share.
var defaultParquet = parquetSettings{
	codec:         &zstd.Codec{Level: zstd.SpeedFastest},
	rowGroupBytes: 6 << 20, pageBytes: 64 << 10, dictionaryBytes: 64 << 10,
	defaultMetrics: 16,
}

func parseParquetSettings(p *propertyReader, fields []field) (data, deletes parquetSettings) {
	data = defaultParquet.overridden(p, "write.parquet.")
	deletes = data.overridden(p, "write.delete.parquet.")
	deletes.defaultMetrics = fullMetrics // Complete bounds tell readers the data file.

	const defaultMode = "write.metadata.metrics.default"
	data.defaultMetrics = p.metricsMode(defaultMode, data.defaultMetrics)
	data.metrics = map[int]metricsMode{}
	measured := p.number("write.metadata.metrics.max-inferred-column-defaults", len(fields))
	for i, f := range fields {
		mode := data.defaultMetrics
		if i >= measured && p.text(defaultMode) == "" {
			mode = noMetrics
		}
		data.readMetrics(p, f, f.Name, mode)
		if !f.Type.nested() && p.flag("write.parquet.bloom-filter-enabled.column."+f.Name, false) {
			const bitsPerValue = 11 // for the standard 1% of false positives
			data.bloomFilters = append(data.bloomFilters, parquet.SplitBlockFilter(bitsPerValue, f.Name))
		}
	}
	return data, deletes
}

func (s parquetSettings) overridden(p *propertyReader, prefix string) parquetSettings {
	lowered := func(name string, limit int) int { return max(1, min(limit, p.number(prefix+name, limit))) }
	s.rowGroupBytes = lowered("row-group-size-bytes", s.rowGroupBytes)
	s.pageBytes = lowered("page-size-bytes", s.pageBytes)
	s.dictionaryBytes = lowered("dict-size-bytes", s.dictionaryBytes)
	if name := prefix + "compression-codec"; p.text(name) != "" || s.codec == defaultParquet.codec {
		s.codec = newCodec(p.choice(name, "zstd", "gzip", "snappy", "brotli", "lz4", "lz4_raw", "uncompressed", "none"), p.number(prefix+"compression-level", 0))
	}
	return s
}

// isDefault reports whether no property of the table affects the encoding.
func (s *parquetSettings) isDefault() bool {
	d := &defaultParquet
	return s.codec == d.codec && s.rowGroupBytes == d.rowGroupBytes && s.pageBytes == d.pageBytes && s.dictionaryBytes == d.dictionaryBytes && len(s.bloomFilters) == 0
}

// newCodec uses the codec's default level if level is 0.
func newCodec(name string, level int) compress.Codec {
	switch name {
	case "zstd":
		if level == 0 {
			return defaultParquet.codec
		}
		return &zstd.Codec{Level: zstdlevel.EncoderLevelFromZstd(level)}
	case "gzip":
		return &gzip.Codec{Level: cmp.Or(min(level, gzip.BestCompression), gzip.DefaultCompression)}
	case "brotli":
		return &brotli.Codec{Quality: level}
	case "snappy":
		return &parquet.Snappy
	case "lz4", "lz4_raw":
		return &parquet.Lz4Raw
	}
	return &parquet.Uncompressed
}

func (s *parquetSettings) readMetrics(p *propertyReader, f field, path string, inherited metricsMode) {
	s.metrics[f.ID] = p.metricsMode("write.metadata.metrics.column."+path, inherited)
	for _, member := range f.Type.fields {
		s.readMetrics(p, member, path+"."+member.Name, s.metrics[f.ID])
	}
}

func (s *parquetSettings) metricsOf(id int) metricsMode {
	if mode, ok := s.metrics[id]; ok {
		return mode
	}
	return s.defaultMetrics
}

func (p *propertyReader) metricsMode(name string, fallback metricsMode) metricsMode {
	text := p.text(name)
	mode, ok := map[string]metricsMode{"": fallback, "none": noMetrics, "counts": onlyCounts, "full": fullMetrics}[text]
	if ok {
		return mode
	}
	if _, err := fmt.Sscanf(text, "truncate(%d)", &mode); err != nil || mode <= 0 {
		p.refuse(name, "none, counts, truncate(LENGTH) or full")
		return fallback
	}
	return mode
}

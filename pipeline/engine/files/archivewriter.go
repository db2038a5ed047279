package files

import (
	"archive/tar"
	"bytes"
	"io"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/parallel"
)

const (
	// maxUnsortedFiles is the number of files that a sink writes side by side, each with its own writer. A sink with
	// more files sorts its records by file name, and writes one file at a time when its input has ended.
	maxUnsortedFiles = 1000
	// maxBufferedBytes is how many bytes of records are buffered in memory, so that a small file takes only one
	// archive entry.
	maxBufferedBytes = 8 << 20
)

// outFile is an output file that is still being written.
type outFile struct {
	name    string
	records bytes.Buffer   // records buffered in memory
	file    io.WriteCloser // encodes records into encoded; nil until the first flush
	encoded bytes.Buffer   // file content that is not in the archive yet
}

// archiveWriter writes the archive of a multi-file sink.
type archiveWriter struct {
	tar      *tar.Writer
	enc      *multiFileEncoder
	byName   map[string]*outFile
	order    []*outFile
	buffered int          // total bytes of buffered records
	sorter   *pieceSorter // receives all records once there are more than maxUnsortedFiles files
	// isPartial omits the end marker, because the entries of other writers follow.
	isPartial bool

	compressor Compressor // reused, because creating one takes longer than compressing a small file
	compressed bytes.Buffer
}

// Write implements io.Writer. data is the output of multiFileEncoder.Encode.
func (f *archiveWriter) Write(data []byte) (int, error) {
	for rest := data; len(rest) > 0; {
		var name, records []byte
		name, records, rest = cutPiece(rest)
		if err := f.add(name, records); err != nil {
			return 0, err
		}
	}
	return len(data), nil
}

func (f *archiveWriter) add(name, records []byte) error {
	if f.sorter != nil {
		return f.sorter.add(name, records)
	}
	o := f.byName[string(name)]
	if o == nil {
		o = &outFile{name: string(name)}
		f.byName[o.name] = o
		f.order = append(f.order, o)
	}
	o.records.Write(records)
	f.buffered += len(records)
	switch {
	case len(f.order) > maxUnsortedFiles:
		return f.startSorting()
	case f.buffered >= maxBufferedBytes:
		return f.flushLargest()
	}
	return nil
}

// startSorting moves the buffered records to a sorter. It adds a piece even for a file that has no buffered records,
// so that writeSorted finishes every file.
func (f *archiveWriter) startSorting() error {
	f.sorter = &pieceSorter{space: f.enc.scratch, runBytes: maxBufferedBytes, fanIn: maxMergedRuns}
	for _, o := range f.order {
		if err := f.sorter.add([]byte(o.name), o.records.Bytes()); err != nil {
			return err
		}
		o.records = bytes.Buffer{}
	}
	f.order, f.buffered = nil, 0
	return nil
}

// flushLargest flushes the files with the most buffered data until the buffer is at most half full. Large files are
// thus written in large entries, however many small files there are.
func (f *archiveWriter) flushLargest() error {
	bySize := slices.Clone(f.order)
	slices.SortStableFunc(bySize, func(a, b *outFile) int { return b.records.Len() - a.records.Len() })
	n := 0
	for rest := f.buffered; rest > maxBufferedBytes/2; n++ {
		rest -= bySize[n].records.Len()
	}
	return f.flushFiles(bySize[:n], false)
}

// flushFiles writes the buffered records of some files to the archive. If last is set, it also finishes the files.
func (f *archiveWriter) flushFiles(all []*outFile, last bool) error {
	for _, o := range all {
		f.buffered -= o.records.Len()
	}
	encoders := min(parallel.Workers(), fileConcurrency)
	if _, isColumnar := f.enc.Encoder.(*columnEncoder); !isColumnar { // Workers have encoded the lines already.
		encoders = 1
	}
	if err := concurrently(encoders, len(all), func(i int) error { return f.encode(all[i], last) }); err != nil {
		return err
	}
	for _, o := range all {
		text, err := f.compress(o.encoded.Bytes())
		o.encoded = bytes.Buffer{}
		if err == nil && len(text) > 0 {
			err = writeEntry(f.tar, o.name, text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// encode moves the records of a file to outFile.encoded. It may be called concurrently for different files.
func (f *archiveWriter) encode(o *outFile, last bool) (err error) {
	if o.file == nil {
		if o.file, err = f.enc.open(&o.encoded); err != nil {
			return err
		}
	}
	if _, err := o.records.WriteTo(o.file); err != nil {
		return err
	}
	o.records = bytes.Buffer{}
	file := o.file
	if last {
		o.file = nil
		return file.Close()
	}
	if columns, ok := file.(*columnFileWriter); ok {
		return columns.Flush()
	}
	return nil
}

// writeEntry appends content to a file in an archive.
func writeEntry(archive *tar.Writer, name string, content []byte) error {
	h := &tar.Header{Typeflag: tar.TypeReg, Name: strings.TrimPrefix(name, "/"), Size: int64(len(content)), Mode: 0o644, Format: tar.FormatPAX}
	if err := archive.WriteHeader(h); err != nil {
		return errs.Wrap("write "+name, err)
	}
	if _, err := archive.Write(content); err != nil {
		return err
	}
	return archive.Flush()
}

// compress compresses one archive entry of a file. This works because gzip and zstd streams can be concatenated. The
// result is valid until the next call.
func (f *archiveWriter) compress(data []byte) (_ []byte, err error) {
	if f.enc.compression == "" || len(data) == 0 {
		return data, nil
	}
	f.compressed.Reset()
	if f.compressor != nil {
		f.compressor.Reset(&f.compressed)
	} else if f.compressor, err = Compress(f.enc.compression, &f.compressed); err != nil {
		return nil, err
	}
	if _, err := f.compressor.Write(data); err != nil {
		return nil, err
	}
	err = f.compressor.Close()
	return f.compressed.Bytes(), err
}

// writeSorted writes the files in the sorter one after another.
func (f *archiveWriter) writeSorted() error {
	var o *outFile
	err := f.sorter.drain(func(name, records []byte) error {
		if o != nil && o.name != string(name) {
			if err := f.flushFiles([]*outFile{o}, true); err != nil {
				return err
			}
			o = nil
		}
		if o == nil {
			if o = f.byName[string(name)]; o == nil {
				o = &outFile{name: string(name)}
			}
		}
		o.records.Write(records)
		if f.buffered += len(records); f.buffered < maxBufferedBytes {
			return nil
		}
		return f.flushFiles([]*outFile{o}, false)
	})
	if err != nil || o == nil {
		return err
	}
	return f.flushFiles([]*outFile{o}, true)
}

// Close implements io.Closer.
func (f *archiveWriter) Close() error {
	if f.sorter != nil {
		if err := errs.Join(f.writeSorted(), f.sorter.close()); err != nil {
			return err
		}
	}
	if err := f.flushFiles(f.order, true); err != nil {
		return err
	}
	if f.isPartial {
		return nil
	}
	return f.tar.Close()
}

// discard releases the writer without finishing the archive. No file has work in progress between two flushes.
func (f *archiveWriter) discard() {
	if f.sorter != nil {
		_ = f.sorter.close() // the file's contents are no longer needed
	}
}

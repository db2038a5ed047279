// Package worker runs one query of the SQL endpoint, in a process of its own.
//
// The process has no credentials, and reads only the files that the endpoint has put in its directory. The endpoint can
// therefore stop a query by killing it, and no query can exhaust the memory of another. For a query that must run on the
// cluster, the process only compiles the plan, and converts the run's output.
//
// The endpoint writes a Request as JSON to standard input. The worker writes messages to standard output, which are
// framed like those of PostgreSQL: a kind, and a length of four bytes that counts itself.
package worker

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"path/filepath"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
)

// Flag is the flag of `runink sql` that starts a worker.
const Flag = "endpoint-worker"

// Request describes a query.
type Request struct {
	Session pgcatalog.Session
	Text    string
	// Params holds an expression for each numbered parameter.
	Params []string
	Tables []Table
	// OnlyDescribe ends the query after its columns. The tables then need no files.
	OnlyDescribe bool
	// Dir is a private directory, with a FilesDir for each table.
	Dir string
	// Memory and Disk are limits in bytes. Disk limits the temporary files.
	Memory, Disk int64
}

// FilesDir returns the directory for the Parquet files of a table. Their names must be in the order of their rows.
func (r *Request) FilesDir(table string) string { return filepath.Join(r.Dir, "table-"+table) }

// Table is a version of a managed table.
type Table struct {
	Name        string
	Rows, Bytes int64
	Schema      json.RawMessage
	Definition  json.RawMessage `json:",omitempty"`
	// Extents has an element for each file, if the query may skip files by the values of PartitionColumn.
	PartitionColumn string   `json:",omitempty"`
	Extents         []Extent `json:",omitempty"`
}

// Extent is the interval [From, To) of a partition, in seconds since 1970.
type Extent struct{ From, To int64 }

// Needs says what a query reads.
type Needs struct {
	// Files has an entry for each stored table. If the table has Extents, it lists the indexes of the files that may matter.
	Files map[string][]int
	// External names an external table, if the query reads any.
	External string
}

// Grant answers Needs. Unless the query must run on the cluster, its files are in their directories.
type Grant struct{ OnCluster bool }

// Run is a query for the cluster.
type Run struct {
	Plan   *plan.Plan
	Params map[string]string
}

// ResultFile returns the path for the output of a Run.
func (r *Request) ResultFile() string { return filepath.Join(r.Dir, resultFile) }

const resultFile = "result.arrow"

// The kinds of messages.
const (
	// KindListTables asks for all the herd's tables, as a JSON array on standard input.
	KindListTables = 'L'
	// KindNeeds has Needs as JSON, and asks for a Grant.
	KindNeeds = 'N'
	// KindRun has a Run as JSON. Any value answers it, once the Request.ResultFile is complete.
	KindRun = 'R'
	// KindColumns has a JSON array of Column, and precedes the rows.
	KindColumns = 'T'
	// KindRow is PostgreSQL's DataRow, with values as text.
	KindRow = 'D'
	// KindError has an Error as JSON. Either it or KindComplete is the last message.
	KindError    = 'E'
	KindComplete = 'C'
)

// Column is a column of a result.
type Column struct {
	Name     string
	Type     uint32
	Size     int16
	Modifier int32
}

// Error is an error in the terms of PostgreSQL.
type Error struct {
	Code          string // SQLSTATE
	Message, Hint string
	Position      int // of a byte in the query, counted from 1; 0 if there is none
}

func (e *Error) Error() string { return e.Message }

const lengthSize = 4

// beginMessage appends the header of a message. endMessage then sets its length.
func beginMessage(dst []byte, kind byte) []byte { return append(dst, kind, 0, 0, 0, 0) }

func endMessage(message []byte) { binary.BigEndian.PutUint32(message[1:], uint32(len(message)-1)) }

func writeJSON(w io.Writer, kind byte, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	message := append(beginMessage(nil, kind), body...)
	endMessage(message)
	_, err = w.Write(message)
	return err
}

// ReadMessage returns the next message. It reuses buffer for the body.
func ReadMessage(r io.Reader, buffer []byte) (kind byte, body []byte, _ error) {
	var header [1 + lengthSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, nil, err
	}
	size := int(binary.BigEndian.Uint32(header[1:])) - lengthSize
	if size < 0 {
		return 0, nil, io.ErrUnexpectedEOF
	}
	body = append(buffer[:0], make([]byte, size)...)
	_, err := io.ReadFull(r, body)
	return header[0], body, err
}

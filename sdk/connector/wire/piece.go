package wire

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
)

// Stream specifies where a stream starts. In an acknowledgement, only From is set, and it holds the committed
// positions.
type Stream struct {
	ID     string            `json:"id,omitempty"`
	Copy   int               `json:"copy,omitempty"`
	Copies int               `json:"copies,omitempty"`
	From   map[string]string `json:"from,omitempty"`
	// Temporary corresponds to connector.Feed.Temporary.
	Temporary bool `json:"temporary,omitempty"`
	// Tables corresponds to connector.Feed.Tables.
	Tables []Table `json:"tables,omitempty"`
}

// PieceHead is the first line of a Piece frame, and is followed by the data. Its fields correspond to those of
// connector.Piece. If Splits is set, no other field is set and there is no data.
type PieceHead struct {
	Splits     *[]string `json:"splits,omitempty"`
	Split      string    `json:"split,omitempty"`
	Position   string    `json:"position,omitempty"`
	Lag        int64     `json:"lag,omitempty"`
	AtEnd      bool      `json:"at_end,omitempty"`
	Unordered  bool      `json:"unordered,omitempty"`
	Consistent bool      `json:"consistent,omitempty"`
	Awaited    bool      `json:"awaited,omitempty"`
	// Sections describes the changes of each table. They precede the JSON lines in the data. It is a pointer so
	// that heads can be compared.
	Sections *[]Section `json:"sections,omitempty"`
}

// Piece writes one frame of a stream.
func (w *Writer) Piece(head PieceHead, data []byte) error {
	if head.Splits != nil && *head.Splits == nil {
		head.Splits = &[]string{} // null would be decoded as if Splits were unset
	}
	line, err := json.Marshal(head)
	if err != nil {
		return err
	}
	size := len(line) + 1 + len(data)
	if size > MaxResult {
		return fmt.Errorf("piece of %d bytes exceeds the limit of %d", size, MaxResult)
	}
	start := slices.Concat(make([]byte, headSize), line, []byte{'\n'})
	putHead(start, Piece, size)
	if _, err := w.w.Write(start); err != nil || len(data) == 0 {
		return err
	}
	_, err = w.w.Write(data)
	return err
}

// Piece reads the next frame of a stream. It returns io.EOF when the next frame is the end of the response.
func (r *Reader) Piece() (head PieceHead, data []byte, err error) {
	start, err := r.r.Peek(headSize)
	if err != nil {
		return head, nil, unexpectedEOF(err)
	}
	if start[0] != Piece {
		return head, nil, io.EOF
	}
	size := binary.LittleEndian.Uint32(start[1:])
	if size > MaxResult {
		return head, nil, fmt.Errorf("the connector sent a piece of %d bytes, which exceeds the limit of %d", size, MaxResult)
	}
	frame := make([]byte, headSize+size)
	if _, err := io.ReadFull(r.r, frame); err != nil {
		return head, nil, unexpectedEOF(err)
	}
	line, data, _ := bytes.Cut(frame[headSize:], []byte{'\n'})
	return head, data, json.Unmarshal(line, &head)
}

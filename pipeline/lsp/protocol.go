package lsp

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/textproto"
	"strconv"
)

// This file holds the parts of JSON-RPC 2.0 and of the Language Server Protocol 3.17 that the server uses.

// object is a JSON object that the server sends.
type object = map[string]any

// request is a message from the editor. A notification has no ID.
type request struct {
	ID     json.RawMessage
	Method string
	Params json.RawMessage
}

// documentParams holds the parameters of all textDocument methods.
type documentParams struct {
	TextDocument struct {
		URI, Text string
		Version   int
	}
	ContentChanges []struct{ Text string }
	Position       position
}

type responseError struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
}

// Error codes.
const (
	codeParseError     = -32700
	codeInvalidRequest = -32600
	codeMethodNotFound = -32601
	codeInvalidParams  = -32602
	codeNotInitialized = -32002
)

// position counts lines and UTF-16 code units from 0.
type position struct {
	Line      int `json:"line"`
	Character int `json:"character"`
}

type span struct {
	Start position `json:"start"`
	End   position `json:"end"`
}

type textEdit struct {
	Range   span   `json:"range"`
	NewText string `json:"newText"`
}

type diagnostic struct {
	Range    span   `json:"range"`
	Severity int    `json:"severity"`
	Code     string `json:"code,omitempty"`
	Source   string `json:"source"`
	Message  string `json:"message"`
}

// Severities of diagnostics and log messages.
const (
	severityError   = 1
	severityWarning = 2
)

type completionItem struct {
	Label    string   `json:"label"`
	Kind     int      `json:"kind"`
	Detail   string   `json:"detail,omitempty"`
	TextEdit textEdit `json:"textEdit"`
}

// Kinds of completion items.
const (
	itemFunction = 3
	itemField    = 5
	itemVariable = 6
	itemProperty = 10
	itemKeyword  = 14
	itemStruct   = 22
)

const maxMessage = 64 << 20

// readMessage returns the body of the next message, or io.EOF.
func readMessage(in *bufio.Reader) ([]byte, error) {
	header, err := textproto.NewReader(in).ReadMIMEHeader()
	if err != nil {
		return nil, err
	}
	size, err := strconv.Atoi(header.Get("Content-Length"))
	if err != nil || size < 0 || size > maxMessage {
		return nil, fmt.Errorf("the header Content-Length must be a number from 0 to %d", maxMessage)
	}
	body := make([]byte, size)
	_, err = io.ReadFull(in, body)
	return body, err
}

func writeMessage(out io.Writer, message object) error {
	message["jsonrpc"] = "2.0"
	body, err := json.Marshal(message)
	if err == nil {
		_, err = fmt.Fprintf(out, "Content-Length: %d\r\n\r\n%s", len(body), body)
	}
	return err
}

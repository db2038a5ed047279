package registry

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/types"
)

// PathStep selects a member or an element of a JSON value.
type PathStep struct {
	Key      string
	IsIndex  bool // a negative index counts from the end
	isEither bool // the value decides, as in a JSON pointer
}

var pathStep = lazyregexp.New(`^(?:\.([^.\["*]+)|\."([^"\\]*)"|\[#?(-?\d{1,9})\])`)

// ParseJSONPath parses a path such as $.items[0].name, a pointer of RFC 6901 such as /items/0, or else a single key.
func ParseJSONPath(text string) (path []PathStep, _ error) {
	if pointer, ok := strings.CutPrefix(text, "/"); ok {
		for key := range strings.SplitSeq(pointer, "/") {
			path = append(path, PathStep{Key: strings.ReplaceAll(strings.ReplaceAll(key, "~1", "/"), "~0", "~"), isEither: true})
		}
		return path, nil
	}
	rest, ok := strings.CutPrefix(text, "$")
	if !ok {
		return []PathStep{{Key: text}}, nil
	}
	for rest != "" {
		m := pathStep().FindStringSubmatch(rest)
		if m == nil {
			return nil, fmt.Errorf("%.100q is not a JSON path without wildcards", text)
		}
		path = append(path, PathStep{Key: m[1] + m[2] + m[3], IsIndex: m[3] != ""})
		rest = rest[len(m[0]):]
	}
	return path, nil
}

func extractJSON(a *Args) (types.Value, error) {
	path, err := ParseJSONPath(a.text(1))
	if err != nil {
		return nil, err
	}
	return follow(a.text(0), path)
}

func extractByKeys(a *Args) (types.Value, error) {
	var path []PathStep
	for _, key := range a.list(1) {
		if key == nil {
			return nil, nil
		}
		path = append(path, PathStep{Key: key.(string), isEither: true})
	}
	return follow(a.text(0), path)
}

func follow(document string, path []PathStep) (_ types.Value, err error) {
	value := json.RawMessage(document)
	for _, step := range path {
		value, err = step.apply(value)
		if err != nil || value == nil {
			return nil, err
		}
	}
	return string(value), nil
}

// apply returns nil if the value has no such part.
func (s PathStep) apply(value json.RawMessage) (json.RawMessage, error) {
	if bytes.HasPrefix(value, []byte("{")) && !s.IsIndex {
		var members map[string]json.RawMessage
		err := json.Unmarshal(value, &members)
		return members[s.Key], err
	}
	index, notNumber := strconv.Atoi(s.Key)
	if !bytes.HasPrefix(value, []byte("[")) || notNumber != nil || !s.IsIndex && !s.isEither {
		return nil, nil
	}
	var elements []json.RawMessage
	if err := json.Unmarshal(value, &elements); err != nil {
		return nil, err
	}
	if index < 0 {
		index += len(elements)
	}
	if index < 0 || index >= len(elements) {
		return nil, nil
	}
	return elements[index], nil
}

// Package redact removes the values of secrets from text.
//
// It finds a value as it is, quoted, escaped for a URL or in Base64, and also the parts that programs take from a value, such as
// the password of USER:PASSWORD. It protects against accidents. It cannot stop a program that disguises a value.
package redact

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Placeholder replaces a secret.
const Placeholder = "[secret]"

// Shorter text occurs by chance, and its removal would make a log unreadable. The parts of a structured value include
// ordinary words, so their limit is higher.
const (
	minValue = 4
	minPart  = 8
)

// Secrets is an immutable set of values.
type Secrets struct {
	forms     [][]byte
	isUnknown bool
}

// New returns the set of the map's values.
func New(values map[string][]byte) *Secrets {
	var forms []string
	for _, value := range values {
		for _, part := range partsOf(strings.TrimSpace(string(value))) {
			forms = append(forms, spellingsOf(part)...)
		}
	}
	slices.Sort(forms)
	s := &Secrets{}
	for _, form := range slices.Compact(forms) {
		s.forms = append(s.forms, []byte(form))
	}
	return s
}

// Unknown stands for values that are not available. It removes all text.
func Unknown() *Secrets { return &Secrets{isUnknown: true} }

func partsOf(value string) []string {
	credentials := []string{value}
	if u, err := url.Parse(value); err == nil && u.User != nil {
		password, _ := u.User.Password()
		credentials = append(credentials, password)
	} else if _, password, ok := strings.Cut(value, ":"); ok {
		credentials = append(credentials, password)
	}
	var parts []string
	if json.Valid([]byte(value)) {
		parts = stringsInJSON(value)
	} else {
		for line := range strings.Lines(value) {
			parts = append(parts, strings.TrimSpace(line))
		}
	}
	return append(atLeast(minValue, credentials), atLeast(minPart, parts)...)
}

func atLeast(length int, texts []string) []string {
	return slices.DeleteFunc(texts, func(text string) bool { return len(text) < length })
}

// stringsInJSON returns the strings of a valid document, without the names of members.
func stringsInJSON(document string) (all []string) {
	d := json.NewDecoder(strings.NewReader(document))
	for {
		token, err := d.Token()
		if err != nil {
			return all
		}
		isName := strings.HasPrefix(strings.TrimSpace(document[d.InputOffset():]), ":")
		if text, ok := token.(string); ok && !isName {
			all = append(all, text)
		}
	}
}

func spellingsOf(value string) []string {
	inGo := strconv.Quote(value)
	all := []string{value, inGo[1 : len(inGo)-1], url.QueryEscape(value), url.PathEscape(value), base64.RawStdEncoding.EncodeToString([]byte(value))}
	if inJSON, err := json.Marshal(value); err == nil {
		all = append(all, string(inJSON[1:len(inJSON)-1]))
	}
	return all
}

// From returns text with a Placeholder for each secret.
func (s *Secrets) From(text string) string {
	stream := Stream{Secrets: s, pending: []byte(text)}
	return string(stream.End())
}

// cover reports for each byte whether it belongs to a secret. Secrets may overlap.
func (s *Secrets) cover(text []byte) []bool {
	isSecret := slices.Repeat([]bool{s.isUnknown}, len(text))
	for _, form := range s.forms {
		for start, end := 0, 0; ; start++ {
			offset := bytes.Index(text[start:], form)
			if offset < 0 {
				break
			}
			start += offset
			for end = max(start, end); end < start+len(form); end++ {
				isSecret[end] = true
			}
		}
	}
	return isSecret
}

// settled returns the length of text without the longest suffix that more text could complete to a secret.
func (s *Secrets) settled(text []byte) int {
	length := len(text)
	for _, form := range s.forms {
		for start := max(0, len(text)-len(form)+1); start < length; start++ {
			if bytes.HasPrefix(form, text[start:]) {
				length = start
			}
		}
	}
	return length
}

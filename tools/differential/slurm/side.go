package slurm

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Commands and outputs refer to jobs by tokens, which are as wide as the IDs.
const (
	tokenPrefix  = "JOB"
	elementToken = "ELEMENT_" // an array element's own ID
	foreignToken = "FOREIGN_" // a job of an earlier seed, or one that only one cluster has accepted
	unknownID    = "60000000"
)

var (
	tokenPattern  = regexp.MustCompile(tokenPrefix + `\d{5}`)
	numberPattern = regexp.MustCompile(`\d{8,}`)
)

func jobToken(n int) string { return fmt.Sprintf("%s%05d", tokenPrefix, n) }

// side is one of the two clusters during a seed.
type side struct {
	Cluster
	name    string
	firstID int // of the cluster
	shells  map[string]*shell

	dir, sharedName string            // the seed's directory, and its name in normalized output
	ids             map[string]string // by token
	tokens          map[string]string // by ID
	oldest          int               // the seed's first job ID
}

func (s *side) beginSeed(dir, sharedName string) {
	s.dir, s.sharedName, s.ids, s.tokens, s.oldest = dir, sharedName, map[string]string{}, map[string]string{}, s.firstID+idRange
}

// run runs a line that may contain tokens, and returns the raw output.
func (s *side) run(user, line string) (output, error) {
	out, err := s.shells[user].run(s.resolve(line))
	if err != nil {
		return out, fmt.Errorf("%s: %w", s.name, err)
	}
	return out, nil
}

// resolve is the reverse of normalize.
func (s *side) resolve(text string) string {
	text = tokenPattern.ReplaceAllStringFunc(text, func(token string) string { return s.ids[token] })
	return strings.ReplaceAll(text, s.sharedName, s.dir)
}

func (s *side) isJobID(n int) bool { return n >= s.firstID && n < s.firstID+idRange }

// submittedID returns the first job ID in text that is new, or "".
func (s *side) submittedID(text string) string {
	for _, word := range numberPattern.FindAllString(text, -1) {
		if n, err := strconv.Atoi(word); err == nil && s.isJobID(n) && s.tokens[word] == "" {
			return word
		}
	}
	return ""
}

func (s *side) register(id, token string) {
	s.ids[token], s.tokens[id] = id, token
	if n, err := strconv.Atoi(id); err == nil {
		s.oldest = min(s.oldest, n)
	}
}

// normalize replaces job IDs and the directory.
func (s *side) normalize(text string) string {
	text = strings.ReplaceAll(strings.ReplaceAll(text, `\/`, "/"), s.dir, s.sharedName) // Slurm escapes slashes in JSON.
	return numberPattern.ReplaceAllStringFunc(text, func(word string) string {
		id := strings.TrimLeft(word, "0")
		n, err := strconv.Atoi(id)
		padding := word[:len(word)-len(id)]
		switch {
		case err != nil || !s.isJobID(n):
			return word
		case s.tokens[id] != "":
			return padding + s.tokens[id]
		case n < s.oldest:
			return padding + foreignToken
		}
		return padding + elementToken
	})
}

package service

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

const maxRetryAfter = 600 // seconds

// Refusal is an answer with a status other than 2xx, from a system to which a service sends data.
type Refusal struct {
	By         string // what messages call the system, such as "receiver"
	Status     int
	Message    string
	RetryAfter time.Duration // 0 if the answer names no time
}

// RefusalOf reads an answer and its body.
func RefusalOf(by string, resp *http.Response, body []byte) *Refusal {
	r := &Refusal{By: by, Status: resp.StatusCode, Message: string(bytes.TrimSpace(body))}
	if seconds, err := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 64); err == nil {
		r.RetryAfter = time.Duration(min(seconds, maxRetryAfter)) * time.Second
	}
	return r
}

func (r *Refusal) Error() string {
	s := fmt.Sprintf("the %s answered %d %s", r.By, r.Status, http.StatusText(r.Status))
	if r.Message != "" {
		s += fmt.Sprintf(": %.300q", r.Message)
	}
	return s
}

// OfContent reports whether the system would refuse the same data again.
func (r *Refusal) OfContent() bool {
	return r.Status == http.StatusBadRequest || r.Status == http.StatusRequestEntityTooLarge || r.Status == http.StatusUnprocessableEntity
}

package chat

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/runink/runink/internal/llmhost"
)

// An answer is cut off as oversized if it exceeds these numbers of bytes for each token that Task.MaxTokens allows.
// textPerToken applies to the answer's text, and wirePerToken to the HTTP response body. The second limit is larger
// because the body also has each token's probability and, in a stream, a separate chunk for each token.
const (
	textPerToken = 32
	wirePerToken = 2 << 10
	wireSlack    = 64 << 10
	// maxText leaves space in a cache entry for JSON escapes.
	maxText = llmhost.MaxValue / 8
)

// chunk is either a complete response or one event of a streamed response.
type chunk struct {
	Choices []struct {
		Message, Delta struct{ Content, Refusal string }
		Logprobs       struct{ Content []token }
		FinishReason   string `json:"finish_reason"`
	}
	Usage *struct {
		usage
		Total   int64 `json:"total_tokens"`
		Details struct {
			CacheWrites int64 `json:"cache_write_tokens"`
			// CacheCreations is LiteLLM's name for them.
			CacheCreations int64 `json:"cache_creation_tokens"`
		} `json:"prompt_tokens_details"`
	}
	Error any
}

// completion accumulates the chunks of a response.
type completion struct {
	text         strings.Builder
	tokens       []token
	finishReason string
	refused      bool
	oversized    bool
	usage        *usage
}

// read parses a plain or streamed response, regardless of which form was requested.
func (c *client) read(resp *http.Response) (*completion, error) {
	body := &io.LimitedReader{R: resp.Body, N: int64(c.task.MaxTokens)*wirePerToken + wireSlack}
	result := &completion{}
	add := func(data []byte) error {
		var ch chunk
		if json.Unmarshal(data, &ch) != nil || ch.Error != nil {
			return &failure{kind: broken, summary: "the response is not a chat completion", providerMessage: c.scrub(errorMessage(data))}
		}
		result.add(&ch)
		result.oversized = result.text.Len() > min(c.task.MaxTokens*textPerToken, maxText)
		return nil
	}
	var err error
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		err = result.readEvents(bufio.NewReader(body), add)
	} else {
		var data []byte
		if data, err = io.ReadAll(body); err == nil {
			err = add(data)
		}
		if err == nil && result.finishReason == "" && result.text.Len() == 0 && !result.refused {
			err = &failure{kind: broken, summary: "the response contains no answer"}
		}
	}
	result.oversized = result.oversized || body.N == 0
	if result.oversized {
		return result, nil
	}
	return result, err
}

// readEvents reads server-sent events, each with one line of data.
func (c *completion) readEvents(r *bufio.Reader, add func([]byte) error) error {
	for !c.oversized {
		line, err := r.ReadBytes('\n')
		data, ok := bytes.CutPrefix(line, []byte("data:"))
		switch data = bytes.TrimSpace(data); {
		case string(data) == "[DONE]":
			return nil
		case errors.Is(err, io.EOF) && c.finishReason != "":
			return nil
		case err != nil:
			return err
		case ok && len(data) > 0:
			if err := add(data); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *completion) add(ch *chunk) {
	if ch.Usage != nil {
		// Gemini bills thinking tokens as output, but includes them only in the total.
		c.usage = &usage{Input: ch.Usage.Input, Output: max(ch.Usage.Output, ch.Usage.Total-ch.Usage.Input)}
		c.usage.CacheWrites = min(max(ch.Usage.Details.CacheWrites, ch.Usage.Details.CacheCreations, 0), ch.Usage.Input)
	}
	if len(ch.Choices) == 0 {
		return
	}
	choice := &ch.Choices[0]
	c.text.WriteString(choice.Message.Content + choice.Delta.Content)
	c.tokens = append(c.tokens, choice.Logprobs.Content...)
	c.refused = c.refused || choice.Message.Refusal+choice.Delta.Refusal != ""
	if choice.FinishReason != "" {
		c.finishReason = choice.FinishReason
	}
}

func (c *completion) reply(label string) *reply {
	switch {
	case c.refused || c.finishReason == "content_filter":
		return &reply{Refused: true}
	case c.oversized || c.finishReason == "length":
		return &reply{TooLong: true}
	}
	return &reply{Text: c.text.String(), Probability: probability(c.text.String(), c.tokens, label)}
}

// maxUsage is a token count that no real request reaches.
const maxUsage = 1 << 32

// usageOr returns the usage that the provider reported, or fallback if the report is missing or implausible.
func (c *completion) usageOr(fallback usage) usage {
	if u := c.usage; u != nil && u.Input > 0 && u.Output >= 0 && max(u.Input, u.Output) < maxUsage {
		return *u
	}
	return fallback
}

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

// An answer is endless if it has more bytes than these for each token that was allowed. A token on the wire has its
// probability with it, and in a stream a chunk of its own.
const (
	textPerToken = 32
	wirePerToken = 2 << 10
	wireSlack    = 64 << 10
	// maxText leaves room in a cache entry for JSON's escapes.
	maxText = llmhost.MaxValue / 8
)

// chunk is a whole response, or one event of a stream.
type chunk struct {
	Choices []struct {
		Message, Delta struct{ Content, Refusal string }
		Logprobs       struct{ Content []token }
		FinishReason   string `json:"finish_reason"`
	}
	Usage *struct {
		usage
		Total int64 `json:"total_tokens"`
	}
	Error any
}

// completion is the sum of the chunks.
type completion struct {
	text    strings.Builder
	tokens  []token
	finish  string
	refused bool
	endless bool
	usage   *usage
}

// read takes a response in either form, whichever was asked for.
func (c *client) read(resp *http.Response) (*completion, error) {
	body := &io.LimitedReader{R: resp.Body, N: int64(c.task.MaxTokens)*wirePerToken + wireSlack}
	done := &completion{}
	add := func(data []byte) error {
		var ch chunk
		if json.Unmarshal(data, &ch) != nil || ch.Error != nil {
			return &failure{kind: broken, what: "the response is not a chat completion", said: c.scrub(messageOf(data))}
		}
		done.add(&ch)
		done.endless = done.text.Len() > min(c.task.MaxTokens*textPerToken, maxText)
		return nil
	}
	var err error
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		err = done.readEvents(bufio.NewReader(body), add)
	} else {
		var data []byte
		if data, err = io.ReadAll(body); err == nil {
			err = add(data)
		}
		if err == nil && done.finish == "" && done.text.Len() == 0 && !done.refused {
			err = &failure{kind: broken, what: "the response has no answer"}
		}
	}
	if done.endless = done.endless || body.N == 0; done.endless {
		return done, nil
	}
	return done, err
}

// readEvents reads server-sent events, each with one line of data.
func (c *completion) readEvents(r *bufio.Reader, add func([]byte) error) error {
	for !c.endless {
		line, err := r.ReadBytes('\n')
		data, ok := bytes.CutPrefix(line, []byte("data:"))
		switch data = bytes.TrimSpace(data); {
		case string(data) == "[DONE]":
			return nil
		case errors.Is(err, io.EOF) && c.finish != "":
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
		// Gemini charges for thinking as for output, and counts it only in the total.
		c.usage = &usage{ch.Usage.Input, max(ch.Usage.Output, ch.Usage.Total-ch.Usage.Input)}
	}
	if len(ch.Choices) == 0 {
		return
	}
	choice := &ch.Choices[0]
	c.text.WriteString(choice.Message.Content + choice.Delta.Content)
	c.tokens = append(c.tokens, choice.Logprobs.Content...)
	c.refused = c.refused || choice.Message.Refusal+choice.Delta.Refusal != ""
	if choice.FinishReason != "" {
		c.finish = choice.FinishReason
	}
}

func (c *completion) reply(label string) *reply {
	switch {
	case c.refused || c.finish == "content_filter":
		return &reply{Refused: true}
	case c.endless || c.finish == "length":
		return &reply{TooLong: true}
	}
	return &reply{Text: c.text.String(), Probability: probability(c.text.String(), c.tokens, label)}
}

// maxUsage is more tokens than any request has.
const maxUsage = 1 << 32

// usageOr returns the tokens that the provider reports, or most if it reports nothing credible.
func (c *completion) usageOr(most usage) usage {
	if u := c.usage; u != nil && u.Input > 0 && u.Output >= 0 && max(u.Input, u.Output) < maxUsage {
		return *u
	}
	return most
}

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// explain says what was done, and what the user can do about its error. The context is that of the session.
func explain(ctx context.Context, err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	if cause := context.Cause(ctx); lasts(cause) {
		err = cause
	}
	out := &connector.Error{Err: fmt.Errorf(format+": %w", append(args, err)...)}
	if e, ok := errors.AsType[*connector.Error](err); ok {
		out.Hint, out.Field, out.Permanent = e.Hint, e.Field, e.Permanent
		return out
	}
	if e, ok := errors.AsType[*kerr.Error](err); ok {
		out.Hint, out.Permanent = advice(e)
		return out
	}
	if hint := trust.Hint(err); hint != "" {
		out.Hint, out.Permanent = hint, true
		return out
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		out.Hint, out.Permanent = "remove tls=true, or name the port for TLS", true
		return out
	}
	if errors.Is(err, io.EOF) { // some servers say no more to who is not let in
		out.Hint = "see whether the credentials are right, and write tls=true if the server wants TLS"
		return out
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		out.Hint = "see whether the server runs, and whether its name and port are right"
	}
	return out
}

// advice returns the next step after an error of the server, and whether it stays until somebody acts.
func advice(e *kerr.Error) (hint string, permanent bool) {
	switch {
	case errors.Is(e, kerr.UnknownTopicOrPartition), errors.Is(e, kerr.UnknownTopicID), errors.Is(e, kerr.InvalidTopicException):
		return "see whether the name of the topic is right, or create the topic", true
	case errors.Is(e, kerr.SaslAuthenticationFailed):
		return `see whether user and password are right; they come from @secret("PATH", as="auth")`, true
	case errors.Is(e, kerr.UnsupportedSaslMechanism), errors.Is(e, kerr.IllegalSaslState):
		return "write sasl=plain, scram-sha-256 or scram-sha-512, as the server has it", true
	case errors.Is(e, kerr.TopicAuthorizationFailed), errors.Is(e, kerr.GroupAuthorizationFailed), errors.Is(e, kerr.TransactionalIDAuthorizationFailed):
		return "have the user allowed to use the topic, and, for a sink, groups and transactional ids that begin with " + prefix, true
	case errors.Is(e, kerr.MessageTooLarge), errors.Is(e, kerr.RecordListTooLarge):
		return "keep rows of more than 1 MB out of the sink, and see whether max.message.bytes of the topic is its default", true
	case errors.Is(e, kerr.InvalidTransactionTimeout):
		return "have transaction.max.timeout.ms of the servers set to 15 minutes, which is its default", true
	case errors.Is(e, kerr.OffsetOutOfRange):
		return "run the pipeline again, and have the topic keep its messages for longer than a run takes", true
	case errors.Is(e, kerr.ProducerFenced), errors.Is(e, kerr.InvalidProducerEpoch), errors.Is(e, kerr.TransactionAbortable), errors.Is(e, kerr.UnknownServerError):
		return "", false
	}
	return "", !e.Retriable
}

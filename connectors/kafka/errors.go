package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// explain prefixes err with the operation that failed, and adds a hint. ctx must be the session's context.
func explain(ctx context.Context, err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	if cause := context.Cause(ctx); isPermanent(cause) {
		err = cause
	}
	out := &connector.Error{Err: fmt.Errorf(format+": %w", append(args, err)...)}
	if e, ok := errors.AsType[*connector.Error](err); ok {
		out.Hint, out.Field, out.Permanent = e.Hint, e.Field, e.Permanent
		return out
	}
	if e, ok := errors.AsType[*kerr.Error](err); ok {
		out.Hint, out.Permanent = hintFor(e)
		return out
	}
	if hint := trust.Hint(err); hint != "" {
		out.Hint, out.Permanent = hint, true
		return out
	}
	if errors.Is(err, io.EOF) { // some brokers just close the connection of a client that they reject
		out.Hint = "check the credentials, and set tls=true if the broker requires TLS"
		return out
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		out.Hint = "check that the server is running and that its host name and port are correct"
	}
	return out
}

// hintFor returns the hint for a broker error, and whether the error will persist until a user intervenes.
func hintFor(e *kerr.Error) (hint string, permanent bool) {
	switch {
	case errs.IsAny(e, kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InvalidTopicException):
		return "check the topic name, or create the topic", true
	case errors.Is(e, kerr.SaslAuthenticationFailed):
		return `check the user name and password, which come from @secret("PATH", as="auth")`, true
	case errs.IsAny(e, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState):
		return "set sasl= to plain, scram-sha-256 or scram-sha-512, whichever the broker uses", true
	case errs.IsAny(e, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed):
		return "grant the user access to the topic and, for a sink, to groups and transactional IDs that start with " + idPrefix, true
	case errs.IsAny(e, kerr.MessageTooLarge, kerr.RecordListTooLarge):
		return "filter out rows larger than 1 MB before the sink, and check that the topic's max.message.bytes has its default value", true
	case errors.Is(e, kerr.InvalidTransactionTimeout):
		return "set transaction.max.timeout.ms on the brokers to its default of 15 minutes", true
	case errors.Is(e, kerr.OffsetOutOfRange):
		return "run the pipeline again, and set the topic's retention to be longer than a run takes", true
	}
	return "", !e.Retriable && !slices.Contains(producerErrors, e)
}

// producerErrors end only a producer or its transaction. The next attempt has a new producer, and finds the outcome in
// the marker.
var producerErrors = []*kerr.Error{
	kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.UnknownProducerID, kerr.OutOfOrderSequenceNumber,
	kerr.TransactionAbortable, kerr.ConcurrentTransactions, kerr.InvalidTxnState, kerr.TransactionCoordinatorFenced, kerr.TransactionalIDNotFound,
	kerr.OperationNotAttempted, kerr.UnknownServerError,
}

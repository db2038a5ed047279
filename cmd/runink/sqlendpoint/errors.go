package sqlendpoint

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// The codes are those of appendix A of PostgreSQL's manual.
const (
	codeWarning            = "01000"
	codeConnectionFailure  = "08006"
	codeProtocolViolation  = "08P01"
	codeNotSupported       = "0A000"
	codeInvalidValue       = "22023"
	codeInvalidEncoding    = "22021"
	codeInvalidText        = "22P02"
	codeInvalidBinary      = "22P03"
	codeInTransaction      = "25001"
	codeReadOnly           = "25006"
	codeNoTransaction      = "25P01"
	codeFailedTransaction  = "25P02"
	codeUnknownStatement   = "26000"
	codeNotAuthorized      = "28000"
	codeInvalidPassword    = "28P01"
	codeUnknownCursor      = "34000"
	codeUnknownSavepoint   = "3B001"
	codeUnknownDatabase    = "3D000"
	codeRetry              = "40001"
	codeDenied             = "42501"
	codeSyntax             = "42601"
	codeUnknownObject      = "42704"
	codeDuplicateCursor    = "42P03"
	codeDuplicateStatement = "42P05"
	codeOutOfMemory        = "53200"
	codeTooManyConnections = "53300"
	codeLimit              = "53400"
	codeTooLarge           = "54000"
	codeWrongState         = "55000"
	codeFixedSetting       = "55P02"
	codeCanceled           = "57014"
	codeUnavailable        = "57P03"
	codeIdleTimeout        = "57P05"
	codeInternal           = "XX000"
)

func failure(code, hint, format string, args ...any) error {
	return &worker.Error{Code: code, Message: fmt.Sprintf(format, args...), Hint: hint}
}

// located returns err with its position in text, in characters. start is the offset of the part that err refers to, or -1.
func located(err error, text string, start int) error {
	e, ok := errors.AsType[*worker.Error](err)
	if parseErr, isSyntax := errors.AsType[*syntax.Error](err); isSyntax {
		e = &worker.Error{Code: worker.CompileCode(parseErr.Message), Message: parseErr.Message, Hint: parseErr.Hint, Position: parseErr.Offset + 1}
	} else if !ok || e.Position == 0 {
		return err
	}
	moved := *e
	moved.Position = 0
	if start >= 0 {
		moved.Position = utf8.RuneCountInString(text[:min(start+e.Position-1, len(text))]) + 1
	}
	return &moved
}

func errorResponse(severity string, err error) *pgproto3.ErrorResponse {
	e, ok := errors.AsType[*worker.Error](err)
	if !ok {
		e = &worker.Error{Code: codeOfKind(errs.KindOf(err)), Message: err.Error(), Hint: errs.HintOf(err)}
	}
	return &pgproto3.ErrorResponse{Severity: severity, SeverityUnlocalized: severity, Code: e.Code, Message: e.Message, Hint: e.Hint, Position: int32(e.Position)}
}

// codeOfKind translates an error of the API.
func codeOfKind(kind errs.Kind) string {
	switch kind {
	case errs.Unauthenticated:
		return codeInvalidPassword
	case errs.Denied:
		return codeDenied
	case errs.NotFound:
		return codeUnknownObject
	case errs.Invalid:
		return codeInvalidValue
	case errs.Conflict:
		return codeRetry
	case errs.Exhausted:
		return codeLimit
	case errs.Unavailable, errs.Timeout:
		return codeUnavailable
	case errs.Unimplemented:
		return codeNotSupported
	default:
		return codeInternal
	}
}

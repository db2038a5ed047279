package restd

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm"
)

type object = map[string]any

// rows is a JSON array whose objects are built while it is sent, because they take much more memory than the jobs
// that they describe.
type rows struct {
	count int
	at    func(int) object
}

func rowsOf[T any](list []T, convert func(T) object) rows {
	return rows{len(list), func(i int) object { return convert(list[i]) }}
}

// Slurm's error numbers, from slurm_errno.h.
const (
	errnoUnspecified    = -1
	errnoAuthentication = 1007
	errnoAccessDenied   = 2002
	errnoInvalidJobID   = 2017
	errnoInvalidQuery   = 9000
)

func (r *request) statusOf(err error) (status, errno int) {
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return http.StatusRequestEntityTooLarge, errnoInvalidQuery
	}
	switch errs.KindOf(err) {
	case errs.Unauthenticated:
		return http.StatusUnauthorized, errnoAuthentication
	case errs.Denied:
		return http.StatusForbidden, errnoAccessDenied
	case errs.Invalid, errs.Unimplemented:
		return http.StatusBadRequest, errnoInvalidQuery
	case errs.NotFound:
		if strings.Contains(r.Pattern, "/job/{id}") {
			return http.StatusNotFound, errnoInvalidJobID
		}
		return http.StatusNotFound, errnoInvalidQuery
	case errs.Exhausted:
		return http.StatusTooManyRequests, errnoUnspecified
	case errs.Conflict:
		return http.StatusConflict, errnoUnspecified
	case errs.Unavailable, errs.Timeout:
		return http.StatusServiceUnavailable, errnoUnspecified
	}
	return http.StatusInternalServerError, errnoUnspecified
}

func describe(err error) string { return strings.TrimSuffix(err.Error()+"; "+errs.HintOf(err), "; ") }

func (h handler) fail(w http.ResponseWriter, r *request, err error) {
	status, errno := r.statusOf(err)
	if status >= http.StatusInternalServerError {
		h.log.Warn("request failed", "method", r.Pattern, "err", err)
	}
	h.respond(w, r, status, object{"errors": []object{{"error": err.Error(), "error_number": errno, "description": describe(err), "source": "runink"}}})
}

func (h handler) respond(w http.ResponseWriter, r *request, status int, body object) {
	if release, ok := slurm.Schemas()[r.version]; ok {
		body["meta"] = r.encoder().Meta(release, r.site.GetCaller().GetName())
	}
	if r.version != legacy {
		body["warnings"] = rowsOf(r.warnings, func(text string) object { return object{"description": text, "source": "runink"} })
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store") // a proxy does not know that tokenHeader makes the response private
	w.WriteHeader(status)
	if err := encode(w, body); err != nil {
		h.log.Warn("cannot send the response", "method", r.Pattern, "err", err)
	}
}

// encode writes body, which must not be empty, as JSON.
func encode(w io.Writer, body object) error {
	out := bufio.NewWriterSize(w, 32<<10) // retains the first write error
	encoder, separator := json.NewEncoder(out), "{"
	for name, value := range mapsx.Sorted(body) {
		fmt.Fprintf(out, "%s%q:", separator, name)
		separator = ","
		list, isList := value.(rows)
		if !isList {
			if err := encoder.Encode(value); err != nil {
				return err
			}
			continue
		}
		fmt.Fprint(out, "[")
		for i := range list.count {
			if i > 0 {
				fmt.Fprint(out, ",")
			}
			if err := encoder.Encode(list.at(i)); err != nil {
				return err
			}
		}
		fmt.Fprint(out, "]")
	}
	fmt.Fprintln(out, "}")
	return out.Flush()
}

// member returns a member of o, or the zero value if there is no such member of type T.
func member[T any](o object, name string) T {
	value, _ := o[name].(T)
	return value
}

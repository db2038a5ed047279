package audit

import (
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
)

// filter selects the entries that a request asks for.
type filter struct {
	*v1.ListAuditRequest
	view     barn.View
	keyNames map[string]string // by ID
}

func newFilter(v barn.View, req *v1.ListAuditRequest) *filter {
	return &filter{req, v, map[string]string{}}
}

// nameOf returns AuditEntry.principal_name.
func (f *filter) nameOf(principal string) (string, error) {
	id, isKey := strings.CutPrefix(principal, "key:")
	if !isKey {
		return "", nil
	}
	if name, isKnown := f.keyNames[id]; isKnown {
		return name, nil
	}
	key, _, err := identity.ReadKey(f.view, id)
	f.keyNames[id] = key.Name
	return key.Name, err
}

func (f *filter) matches(e *v1.AuditEntry) bool {
	at := e.GetTime().AsTime()
	switch {
	case !strings.HasPrefix(e.GetAction(), f.GetAction()):
	case !strings.Contains(e.GetPrincipal(), f.GetPrincipal()) && !strings.Contains(e.GetPrincipalName(), f.GetPrincipal()):
	case f.GetSince() != nil && at.Before(f.GetSince().AsTime()):
	case f.GetUntil() != nil && !at.Before(f.GetUntil().AsTime()):
	default:
		return f.GetObject() == "" || f.concernsObject(e)
	}
	return false
}

// concernsObject also looks at the names of the details, such as "user alice".
func (f *filter) concernsObject(e *v1.AuditEntry) bool {
	for name, value := range e.GetDetail() {
		_, object, _ := strings.Cut(name, " ")
		if strings.Contains(value, f.GetObject()) || strings.Contains(object, f.GetObject()) {
			return true
		}
	}
	return false
}

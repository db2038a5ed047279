package job

import (
	"strings"
)

// QOSBudgetPrefix, followed by the name of a QOS, is the name of that QOS's budget.
const QOSBudgetPrefix = "qos="

// BudgetName returns the name of the budget of a user in a herd, or of the whole herd if user is empty.
func BudgetName(herd, user string) string {
	if user == "" {
		return herd
	}
	return user + "@" + herd
}

// BudgetScope returns what the budget with the given name applies to.
func BudgetScope(name string) (herd, user, qos string) {
	if qos, ok := strings.CutPrefix(name, QOSBudgetPrefix); ok {
		return "", "", qos
	}
	at := strings.LastIndexByte(name, '@')
	return name[at+1:], name[:max(0, at)], ""
}

package syntax

// The classes of keywords are those of appendix C of PostgreSQL's manual. Reserving another word would break queries.

// isReserved reports whether a word needs quotes as the name of a table or a column.
func isReserved(word string) bool {
	switch word {
	case "all", "analyse", "analyze", "and", "any", "array", "as", "asc", "asymmetric", "both", "case", "cast", "check", "collate", "column",
		"constraint", "create", "default", "deferrable", "desc", "distinct", "do", "else", "end", "false", "foreign", "grant", "in", "initially",
		"lateral", "leading", "not", "null", "on", "only", "or", "placing", "primary", "references", "returning", "select", "some", "symmetric",
		"table", "then", "to", "trailing", "true", "unique", "using", "variadic", "when", "with":
		return true
	}
	return startsClause(word) || isSessionValue(word) || isReservedExceptInCalls(word)
}

func isReservedExceptInCalls(word string) bool {
	switch word {
	case "authorization", "binary", "collation", "concurrently", "cross", "freeze", "full", "ilike", "inner", "is", "isnull", "join", "left",
		"like", "natural", "notnull", "outer", "overlaps", "right", "similar", "tablesample", "verbose":
		return true
	}
	return false
}

// startsClause reports whether a word starts a clause that can follow the select list.
func startsClause(word string) bool {
	switch word {
	case "into", "from", "where", "group", "having", "window":
		return true
	}
	return continuesQuery(word)
}

// continuesQuery reports whether a word can follow a query in brackets as a part of a larger query.
func continuesQuery(word string) bool {
	switch word {
	case "union", "intersect", "except", "order", "limit", "offset", "fetch", "for":
		return true
	}
	return false
}

func isSessionValue(word string) bool {
	switch word {
	case "current_date", "current_time", "current_timestamp", "localtime", "localtimestamp",
		"current_catalog", "current_role", "current_schema", "current_user", "session_user", "system_user", "user":
		return true
	}
	return false
}

// startsOtherStatement reports whether a word starts a statement that is not a query.
func startsOtherStatement(word string) bool {
	switch word {
	case "alter", "analyze", "attach", "begin", "call", "comment", "commit", "copy", "create", "delete", "drop", "explain", "grant", "insert",
		"merge", "pragma", "prepare", "revoke", "rollback", "set", "show", "truncate", "update", "use", "vacuum":
		return true
	}
	return false
}

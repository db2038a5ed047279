package rawjson

// Members calls f with the raw name (including quotes) and raw value of each member of an object, until f returns
// false. Members returns false if it finds that b is not an object. It checks only enough syntax to find the
// members, so b must already be known to be valid JSON.
func Members(b []byte, f func(name, value []byte) bool) bool {
	rest := skipSpace(b)
	if len(rest) == 0 || rest[0] != '{' {
		return false
	}
	for rest = skipSpace(rest[1:]); len(rest) > 0 && rest[0] == '"'; rest = skipSpace(rest[1:]) {
		end := valueEnd(rest)
		name := rest[:end]
		rest = skipSpace(rest[end:])
		if len(rest) == 0 || rest[0] != ':' {
			return false
		}
		rest = skipSpace(rest[1:])
		end = valueEnd(rest)
		if !f(name, trimEnd(rest[:end])) {
			return true
		}
		if rest = skipSpace(rest[end:]); len(rest) == 0 {
			return false
		}
		if rest[0] == '}' {
			return true
		}
	}
	return len(rest) > 0 && rest[0] == '}'
}

// Elements is like Members, for a list.
func Elements(b []byte, f func(value []byte) bool) bool {
	rest := skipSpace(b)
	if len(rest) == 0 || rest[0] != '[' {
		return false
	}
	if rest = skipSpace(rest[1:]); len(rest) > 0 && rest[0] == ']' {
		return true
	}
	for len(rest) > 0 {
		end := valueEnd(rest)
		if !f(trimEnd(rest[:end])) {
			return true
		}
		if rest = skipSpace(rest[end:]); len(rest) == 0 {
			return false
		}
		if rest[0] == ']' {
			return true
		}
		rest = skipSpace(rest[1:])
	}
	return false
}

func trimEnd(b []byte) []byte {
	for len(b) > 0 && b[len(b)-1] <= ' ' {
		b = b[:len(b)-1]
	}
	return b
}

func skipSpace(b []byte) []byte {
	for len(b) > 0 && b[0] <= ' ' {
		b = b[1:]
	}
	return b
}

// valueEnd returns the end of the string at the start of b. For any other value, it returns the offset of the
// following comma, colon or closing bracket.
func valueEnd(b []byte) int {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			i = stringEnd(b, i+1)
			if depth == 0 {
				return min(i+1, len(b))
			}
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return i
			}
			depth--
		case ',', ':':
			if depth == 0 {
				return i
			}
		}
	}
	return len(b)
}

// stringEnd returns the offset of the closing quote of the string whose content starts at i.
func stringEnd(b []byte, i int) int {
	for i < len(b) && b[i] != '"' {
		if b[i] == '\\' {
			i++
		}
		i++
	}
	return i
}

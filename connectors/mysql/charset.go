package mysql

import (
	"context"
	"fmt"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// charset converts logged text to UTF-8. It asks the server about each character once, because the server's tables
// differ from the standard ones, and the result must equal what a query returns.
type charset struct {
	name   string
	server *server
	single [256]string
	longer map[string]string
}

// maxCharacterSize is the length in bytes of the longest character in any character set.
const maxCharacterSize = 4

// charsetOf returns the character set of a collation.
func (s *server) charsetOf(ctx context.Context, collation uint64) (*charset, error) {
	if c, ok := s.charsets[collation]; ok {
		return c, nil
	}
	// MariaDB lists the IDs of its newer collations only in the second view.
	for _, view := range []string{"collations", "collation_character_set_applicability"} {
		name, err := s.queryString(ctx, fmt.Sprintf("SELECT character_set_name FROM information_schema.%s WHERE id = %d", view, collation))
		if err != nil {
			return nil, fmt.Errorf("look up collation %d: %w", collation, err)
		}
		if name != "" {
			s.charsets[collation] = &charset{name: name, server: s, longer: map[string]string{}}
			return s.charsets[collation], nil
		}
	}
	return nil, errRereadNeeded("the binary log uses the unknown collation %d", collation)
}

func (c *charset) decode(ctx context.Context, text string) (string, error) {
	if c.name == "binary" || strings.HasPrefix(c.name, "utf8") {
		return text, nil
	}
	var out strings.Builder
	out.Grow(len(text))
	for text != "" {
		character, size := c.lookUp(text)
		if size == 0 {
			if err := c.learn(ctx, text); err != nil {
				return "", err
			}
		}
		out.WriteString(character)
		text = text[size:]
	}
	return out.String(), nil
}

// lookUp returns the first character of text and its size, or a size of 0 if it is not known yet. No character is a
// prefix of another.
func (c *charset) lookUp(text string) (character string, size int) {
	if character := c.single[text[0]]; character != "" {
		return character, 1
	}
	for size := 2; size <= min(len(text), maxCharacterSize); size++ {
		if character, ok := c.longer[text[:size]]; ok {
			return character, size
		}
	}
	return "", 0
}

// learn stores the first character of text, which is the shortest prefix that the server accepts unchanged.
func (c *charset) learn(ctx context.Context, text string) error {
	for size := 1; size <= min(len(text), maxCharacterSize); size++ {
		value := fmt.Sprintf("CONVERT(X'%X' USING %s)", text[:size], c.name)
		character, err := c.server.queryString(ctx, fmt.Sprintf("SELECT CONVERT(%s USING utf8mb4) FROM DUAL WHERE hex(%[1]s) = '%X'", value, text[:size]))
		switch {
		case err != nil:
			return err
		case character == "":
			continue
		case size == 1:
			c.single[text[0]] = character
		default:
			c.longer[strings.Clone(text[:size])] = character
		}
		return nil
	}
	return connector.Invalid("correct the value or the column's character set, and run the pipeline once with --reread", "a value is not valid in character set %s", c.name)
}

package cli

import "regexp"

// oneOfMany matches a quoted string, a number that names something ("record 1"), or a count of 1
// with a plural noun. Only the last has groups: what precedes the count, the count with its
// adjective, the noun, and the verb.
var oneOfMany = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\b(?:record|event|line|format|version) 1 |` +
	`(\bof |^|[\s(])(1 (?:(?:corrupt|free|intact|more|other|overflow|unexpected) )?)` +
	`(entries|(?:byte|change|commit|element|event|field|key|machine|mirror|object|page|record|rule|segment|state|value|write)s)\b` +
	`( (?:are|were|have|still have|do|follow|remain)\b)?`)

var singularVerbs = map[string]string{
	" are": " is", " were": " was", " have": " has", " still have": " still has",
	" do": " does", " follow": " follows", " remain": " remains",
}

// singular turns "1 machines are" into "1 machine is" in a message from the library or a running
// server. It is applied when the message is printed, so that -json keeps the original text. Do not
// pass it states or events. The command's own messages use count.
func singular(message string) string {
	return oneOfMany.ReplaceAllStringFunc(message, func(match string) string {
		m := oneOfMany.FindStringSubmatch(match)
		before, one, noun, verb := m[1], m[2], m[3], m[4]
		switch noun {
		case "":
			return match
		case "entries":
			noun = "entry"
		default:
			noun = noun[:len(noun)-1]
		}
		if before != "of " { // in "the keys of 1 machine are", the verb belongs to the keys
			verb = singularVerbs[verb]
		}
		return before + one + noun + verb
	})
}

package pgn

import (
	"cmp"
	"regexp"
	"strings"
	"time"
)

// known returns the value of the first of the named tags that is neither missing nor a placeholder,
// or "" if there is none. Chess programs write placeholders such as ? or - for unknown values.
func known(tags map[string]any, names ...string) string {
	for _, name := range names {
		if text, _ := tags[name].(string); strings.Trim(text, "?-.: ") != "" {
			return text
		}
	}
	return ""
}

// or returns the value of a tag, or "?" if it is missing.
func or(tags map[string]any, name string) string {
	if text, _ := tags[name].(string); text != "" {
		return text
	}
	return "?"
}

// nameOf returns a name that distinguishes a game from others: the date, the players and the round.
// If the round is unknown it uses the time of day, because online games have no rounds and the same
// players meet often. If the header names no players, as in a chapter of an online study, the Event
// tag is used instead. The name is "" if the header has neither players nor an event.
//
// former is nil unless earlier releases gave the game another name.
func nameOf(tags map[string]any) (name string, former *FormerName) {
	_, white := tags["White"]
	_, black := tags["Black"]
	who := or(tags, "White") + " - " + or(tags, "Black")
	if !white && !black {
		who = known(tags, "Event")
		if who == "" {
			return "", nil
		}
	}
	day := known(tags, "Date", "UTCDate")
	if day == "" {
		day = "????.??.??"
	}
	meeting := day + " " + who + ", "
	byRound := meeting + "round " + or(tags, "Round")
	if known(tags, "Round") != "" {
		return byRound, nil
	}
	if at := known(tags, "UTCTime", "Time"); at != "" {
		return meeting + at, nil
	}
	for _, tag := range []string{"StartTime", "EndTime"} {
		if at := known(tags, tag); at != "" {
			return meeting + at, &FormerName{Name: byRound, Tag: tag, Value: at}
		}
	}
	return byRound, nil
}

// A FormerName is the name under which an earlier release may have imported a game. It lacks the
// time of day, so several games can have the same one.
type FormerName struct {
	Name       string
	Tag, Value string // the tag with that time
}

// halfDate matches a partially known date. Programs write question marks or zeros for the unknown
// parts, or omit them.
var halfDate = regexp.MustCompile(`\?|^[0-9]{4}(?:[-./](?:0?[0-9]|1[0-2]))?$|^[0-9]{4}[-./][0-9]{1,2}[-./]00?$`)

// withQuestionMarks returns a partial date in the standard form, such as 1949.??.??, or "" if
// nothing of it is known.
func withQuestionMarks(day string) string {
	if !strings.ContainsAny(day, "123456789") {
		return ""
	}
	if strings.Contains(day, "?") {
		return day
	}
	parts := strings.FieldsFunc(day, func(r rune) bool { return r < '0' })
	if len(parts) == 1 || strings.Trim(parts[1], "0") == "" {
		return parts[0] + ".??.??"
	}
	return parts[0] + "." + parts[1] + ".??"
}

// timeOf returns when a game began, as far as that is known, or "". It prefers the UTC date and
// time that chess sites write. A value that cannot be parsed is returned as written, so that a
// caller that needs a time rejects it.
func timeOf(tags map[string]any) string {
	utcDay := known(tags, "UTCDate")
	day, clock := utcDay, known(tags, "UTCTime")
	if day == "" || halfDate.MatchString(day) {
		day, clock = known(tags, "Date"), ""
	}
	if day == "" || halfDate.MatchString(day) {
		return cmp.Or(withQuestionMarks(day), withQuestionMarks(utcDay))
	}
	text := strings.TrimSpace(day + " " + clock)
	for _, form := range []string{"2006.1.2", "2006-1-2", "2006/1/2"} {
		for _, of := range []string{"", " 15:04:05", " 15:04"} {
			if t, err := time.Parse(form+of, text); err == nil {
				return t.Format(time.RFC3339)
			}
		}
	}
	return text
}

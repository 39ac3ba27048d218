// Package invariant learns what the states of a kind always keep, and finds states that do not: they decode, they pass Kind.Validate, and
// they are wrong.
//
// [Learn] infers [Rules] from stored histories. Their JSON is a file that people read, edit and commit, and [Parse] reads it. [Rules.Check]
// compares stored states with the rules and a [Watcher] new ones; a [Validator] refuses writes. Nothing is stored in the database.
//
// A learned rule says what has happened so far, which may be less than the game allows. Read the rules before you let them refuse anything.
//
// # Sentences
//
// The sentence of a rule is its definition. It is about terms:
//
//	`Players.*.Score`               fields by their stored names; * is each element of a list or map
//	the length of `Players.*.Hand`  of each list or map
//	the sum of `Players.*.Points`   of each list or map
//	the total of `Players.*.Bet`    of all of them together
//	the keys of `Players`
//	the phase
//
// These are about one state. A range is 3, 0 to 3, at least 0 or at most 3:
//
//	`Seat` is 0 to 3
//	`Trump` is one of 'hearts' or 'spades'
//	`Winner` is among `Players.*.Name`
//	the length of `Taken` equals 4 times `Piles` plus 1
//	`Pot` and `Chips.*` add up to 300
//	`Deck.*` and `Hands.*.*` hold 4 of 'ace' and at most 2 of 'joker'
//	`Deck.*` and `Hands.*.*` hold no value twice
//
// These compare a state with the one before it:
//
//	`Name` never changes
//	`Score` changes only with 'scored'
//	`Score` changes only coming from 'scoring'
//	`Hands.*` changes in 1 place
//	`Round` never falls
//	`Clock` never rises
//	`Round` changes by 0 to 1
//	`Log` grows only at the end
//	`Deck` gains no element
//
// A sentence may begin with a condition on the phase, the event or the phase before it, and may have several subjects:
//
//	in 'turn' or 'scoring', `Seat` and `Leader` are 0 to 3
//	except with 'dealt', `Hands.*` gains no element
//	coming from 'turn', the phase is one of 'turn' or 'scoring'
//
// A Save is the event '_replaced'. The first state of a machine, and one that a recovery, an undo, a fork or a migration has put there, has
// no event and no state before it. Values that are nil are passed over; their length and their sum are 0. Times count as seconds, and up to
// 1,024 bytes as a list of numbers. Names and texts have the escapes of Go, such as \x2e for a dot in a name.
package invariant

// Package invariant learns the rules that every state of a kind satisfies, and finds states that
// break them: states that decode and pass Kind.Validate, but are wrong.
//
// [Learn] infers [Rules] from stored histories. Their JSON is a file that you read, edit and
// commit, and [Parse] reads it back. [Rules.Check] tests stored states against the rules, a
// [Watcher] tests new states, and a [Validator] rejects writes. Nothing is stored in the database.
//
// A learned rule describes what has happened so far, which may be less than the game allows. Learn
// from several hundred games, check [Rules.Warning], and read the rules before they reject writes.
// Start with the core rules, which are the most likely to be real rules of the game. Learn lists
// them first; see [Rule].
//
// # Learning
//
// Half of the machines suggest rules, and the other half tests them. To estimate the rate of false
// alarms, Learn counts the tested machines that would have broken rules learned from all the
// others. It warns if that count, plus two as a margin, exceeds 2% of the tested machines, so it
// always warns below about 200 machines. The warning recommends enough machines for a rate of 1%.
// The estimate holds only for games like those that the rules were learned from.
//
// At most 13 rules are core rules, and a kind may have none. The choice depends on a rule's form
// and evidence, never on field names. A core rule applies in at least half of the tested machines
// and a third of their states, and states one of these things:
//
//   - A total of up to five fields is fixed, scales with a number such as the player count, or
//     stays the same within each machine.
//   - Values only move between lists, or no value occurs twice.
//   - One number equals another, or is a multiple of it.
//   - Only one event changes a field.
//   - The usual move changes one element.
//
// # Sentences
//
// Each rule is written as an English sentence with a fixed syntax. A subject of a sentence is a
// value that the rule constrains. It has one of these forms:
//
//	`Players.*.Score`               fields by their stored names; * is each element of a list or map
//	the length of `Players.*.Hand`  one number for each player: the length of that player's Hand
//	the sum of `Players.*.Points`   one number for each player: the sum of that player's Points list
//	the total of `Players.*.Bet`    a single number: the Bets of all players, added up
//	the keys of `Players`
//	the phase
//
// These sentences describe one state. A range is written as "3", "0 to 3", "at least 0" or "at most
// 3":
//
//	`Seat` is 0 to 3
//	`Trump` is one of 'hearts' or 'spades'
//	`Winner` is among `Players.*.Name`
//	the length of `Taken` equals 4 times `Piles` plus 1
//	`Pot` and `Chips.*` add up to 300
//	`Pot` and `Chips.*` add up to 100 times the length of `Chips`
//	`Deck.*` and `Hands.*.*` hold 4 of 'ace' and at most 2 of 'joker'
//	`Deck.*` and `Hands.*.*` hold no value twice
//
// The last two sentences count values across all of their subjects. For example, the deck and the
// hands together contain exactly 4 aces.
//
// These sentences compare a state with the previous one:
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
//	`Pot` and `Chips.*` keep their total
//
// Here 'scored' is an event, and 'scoring' is the phase of the previous state. "Changes in 1 place"
// means that exactly one of the subject's values differs from the previous state.
//
// A sentence may have several subjects. It may also begin with a condition, which limits the rule
// to certain phases ("in"), events ("with") or previous phases ("coming from"):
//
//	in 'turn' or 'scoring', `Seat` and `Leader` are 0 to 3
//	except with 'dealt', `Hands.*` gains no element
//	coming from 'turn', the phase is one of 'turn' or 'scoring'
//
// A Save counts as the event '_replaced'. Rules about the event or the previous state do not apply
// to the first state of a machine, nor to a state that a recovery, an undo, a fork or a migration
// produced. A rule about a value skips nil values, but the length and the sum of nil are 0. Times
// are measured in seconds, and a byte string of up to 1,024 bytes is treated as a list of numbers.
// Names and strings use Go's escape sequences, such as \x2e for a dot in a name.
package invariant

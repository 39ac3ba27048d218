// Package invariant learns the rules that every state of a kind satisfies, and finds states that
// break them: states that decode and pass Kind.Validate, but are wrong, as when a card is in two
// hands. Nothing is stored in the database.
//
//  1. Run "savepoint learn" with your types, or call [Learn], to get [Rules]. Their JSON is the
//     rules file, which [Parse] reads back.
//  2. Read the rules, which are English sentences, and edit or remove those that your game does not
//     guarantee. Rules learned from chess games may allow only two knights a side, although a third
//     is legal.
//  3. Commit the file, after checking that it quotes no IDs or names that must stay private. When
//     you rename a field, rename it in the rules too.
//
// You can then use the rules in four ways:
//
//   - "savepoint check -rules" and [Rules.Check] test stored games.
//   - A [Watcher] reports new violations to the log, DB.Health and the inspector.
//   - "savepoint recover -rules -dry-run" and [Watcher.Hooks] show which rules a recovered state
//     would break.
//   - A [Validator] rejects writes. Check the stored games before you add one, because a game that
//     breaks a rule can then no longer be loaded.
//
// # Which games to learn from
//
// Start with 400 games. Ten are the minimum, but rules from few games often hold only by chance,
// and correct games then break them. If you need more games, [Rules.Warning] says how many. The
// command prints that warning, but still writes the file and exits with status 0.
//
//   - Include every variant of your game: each table size, and people as well as bots.
//   - Use only correct games, because one broken game removes the rule that it breaks.
//   - Name each player with savepoint.By. Rules do not list the values of a field that contains an
//     actor's name, so games of bots then produce no rule that demands 'Bot 1'.
//
// Half of the machines suggest rules, and the other half tests them. To estimate the rate of false
// alarms, Learn counts the tested machines that would have broken rules learned from all the
// others. It warns if that count, plus two as a margin, exceeds 2% of the tested machines, so it
// always warns below about 200 machines. The warning recommends enough machines for a rate of 1%.
// The estimate holds only for games like those that the rules were learned from.
//
// # Core rules
//
// Most learned rules are true but uninformative, such as the range of each number in each phase.
// The few that are most likely to be real rules of the game come first, with "core": true in the
// file. Read them first; they are checked like all others.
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
// If chips enter or leave in the middle of a game, as with a rebuy or a rake, their total is not
// learned. Write the rule yourself, and name those events:
//
//	except with 'rebought' or 'raked', `Pot` and `Chips.*` keep their total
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

// Package game implements Liap Tui, a game for four players with 32 pieces: its state, its rules
// and a bot.
//
// A Game is plain data. Everything that happens to it is an Event with two methods: Check enforces
// the rules and changes nothing, and Apply makes the change without checking the rules. Apply uses
// neither the clock nor a random source. The event contains the deal and every decision of the
// server (who starts, who may ask for a redeal, who won a turn, what a round scored, who won the
// game). The same events therefore produce the same Game, even after the rules in Check have
// changed.
//
// # A game
//
//	waiting       Joined x 4, Started
//	preparation   Dealt; while weak hands have not answered: RedealAsked (deal again) or RedealDeclined
//	round_start   RoundStarted
//	declaration   Declared x 4
//	turn          Played x 4
//	turn_results  TurnScored; then the next turn, or scoring when the hands are empty
//	scoring       RoundScored; then the next round's preparation, or game_over
//	game_over     nothing
//
// Dealt, RoundStarted, TurnScored, RoundScored and Started are the server's moves, which [Server]
// returns. The others are players' moves, which [Bot] returns for a bot.
//
// # What the rules leave open, and how it is decided here
//
//   - Play goes round by seat number, 0 1 2 3 0, from the starter.
//   - A hand is weak if none of its pieces is above 9 points. Players with weak hands are offered a
//     redeal one at a time, in play order from the seat that would otherwise start. That seat is
//     the player who asked for the last redeal, if the round had one. Otherwise it is the holder of
//     the red GENERAL in round one, and the winner of the previous round's last turn in later
//     rounds. The first player to ask gets the redeal, and the rest are not asked.
//   - A redeal is a new deal: players with weak hands are asked again, including those who declined
//     before. The last player to ask starts the round, even in round one, regardless of who holds
//     the red GENERAL.
//   - A round's multiplier is its number of redeals plus one. A round has at most MaxRedeals; after
//     that, weak hands must be kept (a house rule, so that every round ends).
//   - The declarations must not total 8, but this restricts only the last declarer. If the others
//     already total more than 8, the last may declare any number.
//   - A player who declared 0 in the last two rounds must declare at least 1, which ends the
//     streak. A redeal comes before the declarations, so it does not count as a round. The two
//     restrictions together always leave at least seven choices.
//   - The starter of a turn must play a valid set of at most 6 pieces. The others play the same
//     number of pieces, and may choose any. An invalid set loses, and so does a set of a different
//     type, even a stronger one.
//   - A turn in which each player plays n pieces is worth n piles, so a round always has 8 piles,
//     one for each piece dealt to a hand.
//   - Among sets of the same type, the one with more points wins. EXTENDED_STRAIGHT and
//     EXTENDED_STRAIGHT_5 count each of their three distinct pieces once. In a tie, the earlier
//     play wins.
//   - The phase is turn_results after every turn, including the last turn of a round.
//   - The game ends after the round in which any player reaches GoalScore, or after round MaxRounds
//     (a house rule: scores can go down, and a game has to end). The highest score wins. Seats that
//     share the highest score win together, which is a draw.
package game

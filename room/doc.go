// Package room runs the matches of a game with a fixed tick.
//
// Describe the game in a [Game], and call [Run] at each start of the server. Every match in play
// then has a goroutine, its room, which stores the inputs of each tick as one event and pays the
// players at the end. Your handlers call [Rooms.Start], [Rooms.Send] and [Rooms.Frames]; the
// package has no transport and no matchmaking. See docs/REALTIME.md for a guide.
//
// A room never waits for the disk while it plays. The ticks of all rooms share a sync every 100 ms,
// and wait in memory while the disk is stalled. A crash loses those ticks, and nothing else.
//
//   - A late tick is played at once, and any further ticks that fell due meanwhile are dropped. So
//     a match slows down on an overloaded server, and never jumps ahead.
//   - If a write fails, as on a full disk, the room waits a second and continues from the stored
//     state. Players then see the match step back, as they do after a crash.
//   - If the rules refuse a tick, the room plays it without the inputs of the player who caused
//     that, or else without any inputs.
//   - A match stops if a function of the game panics, or if the rules refuse an empty tick or the
//     payout. Its stored state is intact, and the next Run resumes it. Other matches go on.
//
// The database's log reports each of those failures.
package room

// Package arena is a game with a fixed tick, and the servers that store its matches: savepoint's,
// one written by hand on SQLite, and one that stores nothing. [Play] measures what a tick costs,
// and [MatchSize] what a match takes on disk. The command cmd/arena runs both.
//
// Eight players shoot at a swarm of drones that chases them. There are 150 to 270 drones and shots,
// and nearly all of them move at every tick.
package arena

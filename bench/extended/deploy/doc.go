// Package deploy measures what players notice when a busy server is replaced. The servers are real
// processes, and the load arrives over HTTP. Run it in the directory bench/extended:
//
//	go test ./deploy -run '^$' -bench . -benchtime 2x
//
// Each iteration is one deploy. The metrics are:
//
//	failed          requests that failed at their first attempt, in all deploys together
//	pause-ms        the longest time in which no move was answered
//	move-ms         the slowest move, from when it was due, including retries
//	list-ms         the slowest list of a player's games
//	quiet-move-ms   the slowest move between the deploys, which shows how noisy the host is
//
// The times are the worst of all deploys. With -short the file and the load are small.
package deploy

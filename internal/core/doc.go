// Package core locks, loads, replays, drafts and commits, and audits the application's code.
package core

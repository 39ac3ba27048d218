//go:build linux

package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
)

// The ledger is a file outside the tested disks, to which all processes append these lines:
//
//	ACK game seq   a move was acknowledged
//	PURGE game     a purge begins, so the game may be gone
//	PHASE name     the workload of the power cuts enters a phase
const ledgerPath = "/tmp/ledger"

// A ledger is the text of that file, or a prefix of it.
type ledger string

var ledgerFile = sync.OnceValue(func() *os.File { return get(os.OpenFile(ledgerPath, os.O_WRONLY|os.O_APPEND, 0)) })

func enter(words ...any) { get(fmt.Fprintln(ledgerFile(), words...)) }

func readLedger() ledger { return ledger(get(os.ReadFile(ledgerPath))) }

// acknowledged returns the seq of each game's last acknowledged move.
func (l ledger) acknowledged() map[string]uint64 {
	seqs := map[string]uint64{}
	for line := range strings.Lines(string(l)) {
		switch words := strings.Fields(line); words[0] {
		case "ACK":
			seqs[words[1]] = max(seqs[words[1]], get(strconv.ParseUint(words[2], 10, 64)))
		case "PURGE":
			delete(seqs, words[1])
		}
	}
	return seqs
}

// phase returns the last phase that was entered, or "".
func (l ledger) phase() string {
	at := strings.LastIndex(string(l), "PHASE ")
	if at < 0 {
		return ""
	}
	return strings.Fields(string(l[at:]))[1]
}

// before returns the ledger up to the start of a phase, and whether that phase was entered.
func (l ledger) before(phase string) (ledger, bool) {
	text, _, found := strings.Cut(string(l), "PHASE "+phase+"\n")
	return ledger(text), found
}

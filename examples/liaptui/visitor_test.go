package main

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
)

// visitor simulates the page in one person's browser.
type visitor struct {
	t       *testing.T
	address string // with a trailing slash
	browser http.Client
	table   string // where the visitor plays or watches
	heard   func(text []byte, m *seen)
}

// seen is the message that a table's page receives.
type seen struct {
	web.Table
	Time, Left int64
}

func newVisitor(t *testing.T, address string) *visitor {
	jar, err := cookiejar.New(nil)
	require.NoError(t, err)
	return &visitor{t: t, address: address, browser: http.Client{Jar: jar}}
}

// do sends an action to the table. Like the page, it retries while the server is unreachable.
func (v *visitor) do(what string, how map[string]any) (code int, text string) {
	all := map[string]any{"ID": v.table}
	for key, value := range how {
		all[key] = value
	}
	b, err := json.Marshal(all)
	require.NoError(v.t, err)
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		r, err := v.browser.Post(v.address+what, "application/json", bytes.NewReader(b))
		if err != nil {
			require.Less(v.t, time.Since(start), time.Minute, "%v", err)
			continue
		}
		answer, err := io.ReadAll(r.Body)
		r.Body.Close()
		if err == nil {
			return r.StatusCode, strings.TrimSpace(string(answer))
		}
	}
}

// must is like do, but requires success.
func (v *visitor) must(what string, how map[string]any) {
	v.t.Helper()
	code, text := v.do(what, how)
	require.Equal(v.t, http.StatusOK, code, text)
	if what == "new" {
		var answer struct{ ID string }
		require.NoError(v.t, json.Unmarshal([]byte(text), &answer))
		v.table = answer.ID
	}
}

// watch returns the first table that satisfies until, reconnecting as often as needed.
func (v *visitor) watch(until func(*seen) bool) (found *seen) {
	round := 0
	for start := time.Now(); found == nil; time.Sleep(10 * time.Millisecond) {
		require.Less(v.t, time.Since(start), time.Minute)
		r, err := v.browser.Get(v.address + "watch?id=" + url.QueryEscape(v.table))
		if err != nil {
			continue
		}
		require.Equal(v.t, http.StatusOK, r.StatusCode)
		for lines := bufio.NewScanner(r.Body); found == nil && lines.Scan(); {
			text, ok := bytes.CutPrefix(lines.Bytes(), []byte("data: "))
			if !ok || len(text) == 0 {
				continue
			}
			m := &seen{}
			require.NoError(v.t, json.Unmarshal(text, m))
			assert.GreaterOrEqual(v.t, m.Round, round, "the table went back")
			round = m.Round
			if v.heard != nil {
				v.heard(text, m)
			}
			if until(m) {
				found = m
			}
		}
		r.Body.Close()
	}
	return found
}

// play calls move on each of the visitor's turns, until the game ends or the table satisfies until.
func (v *visitor) play(until func(*seen) bool, move func(m *seen, what string, how map[string]any)) *seen {
	return v.watch(func(m *seen) bool {
		if until(m) {
			return true
		}
		if m.You != game.NoSeat && m.ToMove == m.You {
			what, how := choose(m)
			move(m, what, how)
		}
		return false
	})
}

// declare plays against bots up to the visitor's first declaration, for which no clock runs.
func (v *visitor) declare() {
	v.play(func(m *seen) bool { return m.Seats[m.You].Declared != game.Undeclared }, func(m *seen, what string, how map[string]any) {
		assert.Zero(v.t, m.Time, "the page shows a clock")
		v.must(what, how)
	})
}

// choose returns a move that the rules allow.
func choose(m *seen) (what string, how map[string]any) {
	how = map[string]any{"Step": m.Step, "Nonce": rand.Text()}
	switch {
	case m.Phase == game.Preparation:
		return "redeal", how
	case m.Phase == game.Declaration:
		how["Piles"] = m.Allowed[len(m.Allowed)/4]
		return "declare", how
	case len(m.Plays) == 0:
		how["Pieces"] = m.Sets[len(m.Sets)-1].Pieces
	default:
		how["Pieces"] = m.Hand[:len(m.Plays[0].Pieces)]
	}
	return "play", how
}

package browsertest

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

//go:embed testdata/probe.js
var probe string

// A tab is one person's browser, with its own cookies. Its methods wait until they can succeed, and
// fail the test on a timeout.
type tab struct {
	t      testing.TB
	ctx    context.Context
	screen screen
}

// newTab skips the test if there is no browser. An exception in a page, or a violation of its
// content security policy, fails the test.
func newTab(t testing.TB) *tab {
	t.Helper()
	if chromium == nil {
		t.Skip("the tests in a browser: chromium is not installed: SKIPPED")
	}
	return openTab(t, chromium, chromedp.WithNewBrowserContext())
}

// window opens another visible window of the same browser, which shares its cookies and
// connections.
func (b *tab) window() *tab {
	b.t.Helper()
	return openTab(b.t, b.ctx)
}

func openTab(t testing.TB, parent context.Context, opts ...chromedp.ContextOption) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(parent, opts...)
	messages, ended := chromedp.Console(ctx), make(chan struct{})
	go func() {
		defer close(ended)
		for m, err := range messages {
			if err != nil || strings.HasPrefix(m.Text, "The Cross-Origin-Opener-Policy header has been ignored") { // over plain HTTP
				continue
			}
			if m.IsException() || (m.Type == "error" && m.Source != "network") {
				t.Errorf("the console has: %s (%s:%d)", m.Text, m.URL, m.Line+1)
			}
		}
	}()
	t.Cleanup(func() { cancel(); <-ended })
	b := &tab{t: t, ctx: ctx}
	b.do(command(page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: probe}),
		command(emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true}))
	b.use(desktop)
	return b
}

func command[P, R any](c cdp.Command[P, R], params P) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, c, params)
		return err
	})
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, *patience)
	defer cancel()
	require.NoError(b.t, chromedp.Do(ctx, steps...))
}

// script substitutes values into JavaScript, one for each %s.
func script(format string, values ...any) string {
	texts := make([]any, len(values))
	for i, v := range values {
		text, err := json.Marshal(v)
		if err != nil {
			panic(err)
		}
		texts[i] = text
	}
	return fmt.Sprintf(format, texts...)
}

// value waits until an expression has a value, and returns it. It keeps waiting while the value is
// null or the page is being replaced.
func value[T any](b *tab, expression string) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, *patience)
	defer cancel()
	var last error
	for pause := time.Millisecond; ctx.Err() == nil; pause = min(2*pause, 100*time.Millisecond) {
		v, err := chromedp.Run(ctx, chromedp.Evaluate[*T](expression, chromedp.EvalAwaitPromise))
		if err == nil && v != nil {
			return *v
		}
		if ctx.Err() == nil {
			last = err
		}
		time.Sleep(pause)
	}
	b.fail("waited in vain for %.300s (error: %v)", expression, last)
	panic("unreachable")
}

// fail fails the test, and includes the page's text in the message.
func (b *tab) fail(format string, args ...any) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, *patience)
	defer cancel()
	text, _ := chromedp.Run(ctx, chromedp.Evaluate[string](`location + ' says: ' + probe.text(document.body)`))
	b.t.Fatalf("%s\n%.3000s", fmt.Sprintf(format, args...), text)
}

// repeat calls try until it reports success.
func (b *tab) repeat(what string, try func() bool) {
	b.t.Helper()
	for end := time.Now().Add(*patience); !try(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			b.fail("tried in vain: %s", what)
		}
	}
}

func (b *tab) until(condition string) {
	b.t.Helper()
	value[bool](b, "("+condition+") ? true : null")
}

func (b *tab) open(address string) {
	b.t.Helper()
	b.until(`window.left = true`) // chromedp.Navigate may mistake a change of the old page's URL for the new page.
	b.do(command(page.Navigate, page.NavigateParams{URL: address}))
	b.until(`!window.left && document.readyState === 'complete'`)
}

// sees waits for a visible element that contains text.
func (b *tab) sees(selector, text string) {
	b.t.Helper()
	b.until(script(`probe.find(%s, %s)`, selector, text))
}

// reads waits until the visible elements matching selector have exactly these texts. Without texts,
// it waits until there are no such elements.
func (b *tab) reads(selector string, texts ...string) {
	b.t.Helper()
	b.until(script(`JSON.stringify(probe.texts(%s)) === JSON.stringify(%s ?? [])`, selector, texts))
}

// query returns a query parameter of the page's URL.
func (b *tab) query(name string) string {
	b.t.Helper()
	return value[string](b, script(`new URLSearchParams(location.search).get(%s)`, name))
}

// click clicks the first element matching selector whose content or label contains text.
func (b *tab) click(selector, text string) {
	b.t.Helper()
	b.repeat("a click on "+selector, func() bool {
		b.t.Helper()
		at := value[[2]float64](b, script(`probe.aim(%s, %s)`, selector, text))
		b.do(chromedp.MouseClickXY(at[0], at[1]))
		return value[bool](b, `!probe.target`)
	})
}

// press sends each character with its keydown event, as a keyboard does. chromedp.KeyEvent would
// type the character even if the page had handled the key.
func (b *tab) press(keys string, with ...kb.Modifier) {
	b.t.Helper()
	for _, r := range keys {
		events := kb.Encode(r)
		down, up := *events[0], *events[len(events)-1]
		down.Text = events[1].Text
		for _, m := range with {
			down.Modifiers |= int64(m)
		}
		b.do(command(input.DispatchKeyEvent, down), command(input.DispatchKeyEvent, up))
	}
}

// fill replaces the content of a field by typing text.
func (b *tab) fill(selector, text string) {
	b.t.Helper()
	b.click(selector, "")
	b.until(`document.activeElement.select() ?? true`)
	b.press(text)
}

// choose picks an option of a select. Its menu is not part of the page, so it cannot be clicked.
func (b *tab) choose(label, option string) {
	b.t.Helper()
	b.until(script(`(list => {
		[...list.options].find(o => o.text === %s).selected = true;
		return ['input', 'change'].map(name => list.dispatchEvent(new Event(name, { bubbles: true })));
	})(probe.all('select').find(e => e.ariaLabel === %s))`, option, label))
}

// tabTo presses Tab until an element has the focus.
func (b *tab) tabTo(selector, text string) {
	b.t.Helper()
	b.sees(selector, text)
	b.repeat("Tab to "+selector, func() bool {
		b.press(kb.Tab)
		return value[bool](b, script(`document.activeElement === probe.find(%s, %s)`, selector, text))
	})
}

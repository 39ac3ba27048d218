package inspect

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/display"
)

const (
	maxPictureBytes = 1 << 20
	maxDrawingTime  = 50 * time.Millisecond // a list of states ends after this much drawing
	svgNamespace    = "http://www.w3.org/2000/svg"
)

// PictureOf returns a View for [Options.Views] that draws the games whose state has the type S. For
// a kind of package keep, S is the struct that you save. The inspector does not call the kind's
// Attach function on the state before drawing it.
//
// draw returns an SVG document of at most 1 MiB, or "" if there is nothing to show. Give the root
// element a viewBox, so that the picture scales, and escape players' text with [xml.EscapeText].
// The inspector shows the document as an image, so the SVG cannot run scripts or load other files.
// If draw panics, or its result is invalid or too large, the inspector shows the error instead of a
// picture.
//
// draw receives its own copy of the state, and may be called concurrently. It should be fast,
// because the inspector also draws the moves near the one on display.
func PictureOf[S any](draw func(state *S) string) View {
	return View{state: reflect.TypeFor[*S](), draw: func(state any) string { return draw(state.(*S)) }}
}

// pictures holds the drawing functions that were passed to [PictureOf], keyed by the type of their
// argument.
type pictures map[reflect.Type]func(state any) string

func picturesOf(views []View) pictures {
	all := pictures{}
	for _, v := range views {
		if v.draw == nil {
			continue
		}
		if all[v.state] != nil {
			panic(fmt.Sprintf("inspect: Options.Views contains two pictures of %v: pass one", v.state))
		}
		all[v.state] = v.draw
	}
	return all
}

// A picture is the result of drawing a state. The zero value means that there is none.
type picture struct {
	svg  string
	err  error
	took time.Duration
}

// of draws the given state with the function for its type. It returns the zero picture if there is
// no such function.
func (all pictures) of(stored *exchange.Stored) (p picture) {
	draw := all[stored.Type]
	if draw == nil {
		return p
	}
	start := time.Now()
	defer func() {
		p.took = time.Since(start)
		if v := recover(); v != nil {
			p.err = fmt.Errorf("the function passed to inspect.PictureOf panicked: %.500s", fmt.Sprint(v))
		}
	}()
	state, err := stored.Copy()
	if err != nil {
		return picture{err: err}
	}
	svg := draw(state)
	if svg == "" {
		return p
	}
	if err := checkSVG(svg); err != nil {
		return picture{err: fmt.Errorf("the function passed to inspect.PictureOf returned %w", err)}
	}
	return picture{svg: svg}
}

// checkSVG returns an error if svg is too large, or if a browser would not display it. It is not a
// sanitizer: the page is safe because it shows the document as an image.
func checkSVG(svg string) error {
	if len(svg) > maxPictureBytes {
		return fmt.Errorf("%d bytes, but the limit is %d: make the SVG smaller", len(svg), maxPictureBytes)
	}
	root := xml.Name{}
	for d := xml.NewDecoder(strings.NewReader(svg)); ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return fmt.Errorf("invalid SVG (%.200s): close every element, and escape text with xml.EscapeText", err)
		}
		if start, ok := token.(xml.StartElement); ok && root.Local == "" {
			root = start.Name
		}
	}
	if root != (xml.Name{Space: svgNamespace, Local: "svg"}) {
		return fmt.Errorf("%.40q, which is not SVG: start with <svg xmlns=%q>", svg, svgNamespace)
	}
	return nil
}

// append adds the picture, or the reason why it is missing, to an unfinished JSON object.
func (p picture) append(b []byte) []byte {
	switch {
	case p.err != nil:
		return display.AppendString(append(b, `,"picture_error":`...), plain(p.err))
	case p.svg != "":
		return display.AppendString(append(b, `,"picture":`...), p.svg)
	}
	return b
}

package continuous

import "strings"

// A Point is a place in the log of a backup: a change of a generation, each by its number.
type Point struct {
	Generation uint64 `json:"generation"`
	Change     uint64 `json:"change"`
	Pos        uint64 `json:"position"` // after that change
}

// Max returns the later of two points.
func (p Point) Max(q Point) Point {
	laterInGeneration := q.Generation == p.Generation && q.Change > p.Change
	if q.Generation > p.Generation || laterInGeneration {
		return q
	}
	return p
}

// PointOf returns the last change in the log segment or full copy with the given name. For any
// other name it returns the zero Point.
func PointOf(name string) Point {
	rest, ok := strings.CutPrefix(name, GenerationsIn)
	dir, object, _ := strings.Cut(rest, "/")
	if g := ParseGeneration(dir); ok && g != nil {
		g.Add(object)
		if g.Last() > 0 {
			return Point{Generation: g.Number, Change: g.Last(), Pos: g.LastPos()}
		}
	}
	return Point{}
}

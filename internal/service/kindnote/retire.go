package kindnote

// Retire removes each version from a shape for which obsolete reports true. It passes obsolete a
// note that has only that shape and version, and reports whether n has changed. The shapes
// themselves stay, because their numbers must not change. No release compares its types with a
// shape that has no versions.
func (n *Note) Retire(obsolete func(*Note) bool) (changed bool) {
	shapes := make([]Shape, len(n.Shapes)) // A copy of n keeps its shapes.
	for i, s := range n.Shapes {
		shapes[i] = s
		shapes[i].Versions = nil
		for _, version := range s.Versions {
			s.Versions = []uint64{version}
			if obsolete(&Note{Shapes: []Shape{s}}) {
				changed = true
			} else {
				shapes[i].Versions = append(shapes[i].Versions, version)
			}
		}
	}
	n.Shapes = shapes
	return changed
}

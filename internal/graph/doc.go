// Package graph converts an object graph to a msgpack document and back. Unlike package codec it
// stores unexported fields, and it preserves cycles and shared memory. docs/FORMAT.md specifies the
// document.
//
// Encoding takes three steps. The scan visits the graph breadth first and creates a node for each
// pointer target, slice and map. The first reference to a node is its home, where its value is
// written; later ones become references by ID. Next, nodes whose memory lies within another node
// are found. Then the document is written, with all map keys in ascending order.
//
// Usually the first two steps can be skipped; see onePass.
//
// A small change of the graph must be a small change of the document. So IDs and homes are
// remembered from one encoding to the next; see Identities.
package graph

import "github.com/liap-tui/savepoint/internal/patch"

// The keys that the format adds to the graph's own. A map key of the graph that starts with "$"
// gets a second "$".
const (
	// MetaKey holds a value that the caller of Encode supplies. It is the first key of a document.
	MetaKey = patch.MetaKey

	objectsKey  = "$objects" // of the root: the nodes that are stored apart from their home, by ID
	idKey       = patch.IDKey
	valueKey    = patch.ValueKey
	refKey      = "$ref"
	atKey       = "$at"
	lenKey      = "$len"
	externalKey = "$external"
)

const (
	// detachDepth is the nesting at which a node is moved to the table of objects.
	detachDepth = 32
	// maxDepth is the deepest nesting of a document. It leaves room for the operators of a patch.
	maxDepth = 56
)

// Package graph converts an object graph to a msgpack document and back. Unlike package codec it
// stores unexported fields, and it preserves cycles and shared memory. Package keep uses it to save
// games. docs/internals/FORMAT.md specifies the document.
//
// Encoding takes three steps. The scan visits the graph breadth first and creates a node for each
// pointer target, slice and map. The first reference to a node is its home, where its value is
// written. For later references, only the node's ID is written. Next, the encoder finds the nodes
// whose memory lies within another node. Then it writes the document, with all map keys in
// ascending order.
//
// Usually the first two steps can be skipped; see onePass.
//
// A small change of the graph must be a small change of the document. So IDs and homes are
// remembered from one encoding to the next; see Identities.
//
// # Terms
//
//   - root: the struct at which the graph starts, that is, the game.
//   - reference: a pointer, slice or map value, which refers to a node.
//   - plan: the description of how one Go type is stored.
//   - leaf: a value that is stored through its own encoding methods or an adapter.
//   - stand-in: the plain value that is stored for a value of a type with a Conversion.
//   - optional field: a field that is stored or skipped depending on its value; see optional.go.
//   - skipped field: a field that is not stored, such as a lock or a connection.
//   - resource: a pointer target that has skipped fields, such as a player with a connection.
//   - external value: a pointer or map in Options.External. Only its name is stored.
//   - table of objects: the map under the root's key "$objects". It holds the detached nodes.
//   - detached node: a node that is written to the table of objects instead of at its home, for
//     example because it is deeply nested or is an element of a linked list.
//   - inner node: a node whose memory lies within another node, such as the target of a pointer to
//     a field.
//   - union: a node that the encoder creates to cover several slices that overlap in part.
package graph

import "github.com/liap-tui/savepoint/internal/codec/patch"

// These are the special keys that the document format uses. To avoid collisions with them, a map
// key of the graph that starts with "$" is stored with a second "$".
const (
	// MetaKey holds a value that the caller of Encode supplies. It is the first key of a document.
	MetaKey = patch.MetaKey

	objectsKey  = "$objects" // the root's key for the table of objects
	idKey       = patch.IDKey
	valueKey    = patch.ValueKey
	refKey      = "$ref"
	atKey       = "$at"
	lenKey      = "$len"
	externalKey = "$external"
)

const (
	// detachDepth is the nesting depth from which a node is written to the table of objects instead
	// of its home.
	detachDepth = 32
	// maxDepth is the maximum nesting depth of a document. It is below the limit of package codec,
	// because a patch of the document needs a few more levels for its operators.
	maxDepth = 56
)

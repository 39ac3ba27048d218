package contract

import (
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/engine"
)

// AsBulkLoader is like [As], but rejects a struct that embeds a BulkLoader. An application's wrapper
// may override Load, which the inherited LoadMany would bypass, and only reflection shows that.
func AsBulkLoader(e engine.Engine) (engine.BulkLoader, bool) {
	bulk, ok := As[engine.BulkLoader](e)
	v, want := reflect.Indirect(reflect.ValueOf(bulk)), reflect.TypeFor[engine.BulkLoader]()
	inherited := v.Kind() == reflect.Struct && slices.ContainsFunc(reflect.VisibleFields(v.Type()), func(f reflect.StructField) bool {
		return f.Anonymous && (f.Type.Implements(want) || reflect.PointerTo(f.Type).Implements(want))
	})
	return bulk, ok && !inherited
}

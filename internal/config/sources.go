package config

import (
	"fmt"
	"iter"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/text/settings"
)

// origin records where the value of a field comes from.
type origin struct {
	field string // "Snapshot.Every"
	value string // the field's value at that time
	from  string
}

// fromVariable returns the origin of an option that the named environment variable has set.
func fromVariable(name string) string { return "variable " + name }

// HasSetting reports whether a file or the environment has set the named field, even to zero.
func (o *Options) HasSetting(field string) bool {
	return slices.ContainsFunc(o.origins, func(s origin) bool { return s.field == field })
}

// Sources returns a table with the value that Open uses for each option, and its origin.
func (o *Options) Sources() string {
	if o == nil {
		o = &Options{}
	}
	given, used := o.texts(), o.asUsed()
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for name, v := range used.fields() {
		from := "default"
		if given[name] != "" {
			from = "program"
		}
		for _, s := range o.origins {
			if s.field == name && s.value == given[name] {
				from = s.from
			}
		}
		text := fieldText(v)
		if text == "" {
			text = "-"
		}
		if v.Kind() == reflect.Bool {
			text = strconv.FormatBool(v.Bool())
		}
		if name == "AcceptLossOf" && os.Getenv(kindnote.AcceptVariable) != "" {
			text, from = "set", "variable "+kindnote.AcceptVariable
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", name, text, from)
	}
	_ = w.Flush() // a Builder returns no error
	return b.String()
}

// note records, for Sources, which fields of o a setting has set. The argument from describes where
// the setting was given. It becomes the origin of these fields:
//   - the field whose name is in the argument sets;
//   - every field that has changed since o.texts returned the map before.
func (o *Options) note(before map[string]string, sets, from string) {
	for name, v := range o.fields() {
		if text := fieldText(v); name == sets || text != before[name] {
			o.origins = append(o.origins, origin{name, text, from})
		}
	}
}

// texts returns the nonzero fields as strings, by name.
func (o *Options) texts() map[string]string {
	texts := map[string]string{}
	for name, v := range o.fields() {
		if text := fieldText(v); text != "" {
			texts[name] = text
		}
	}
	return texts
}

// fields yields the name and value of each option in o. For a field that is a struct, it
// yields the struct's fields instead, with names such as "Snapshot.Every".
func (o *Options) fields() iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		v := reflect.ValueOf(o).Elem()
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if f.Type == reflect.TypeFor[Provenance]() {
				continue
			}
			if f.Type.Kind() != reflect.Struct {
				if !yield(f.Name, v.Field(i)) {
					return
				}
				continue
			}
			for j := range f.Type.NumField() {
				if !yield(f.Name+"."+f.Type.Field(j).Name, v.Field(i).Field(j)) {
					return
				}
			}
		}
	}
}

// fieldText formats the value of a field for display. It returns "" for the zero value.
func fieldText(v reflect.Value) string {
	switch {
	case v.IsZero():
		return ""
	case v.Kind() == reflect.Func, v.Kind() == reflect.Interface, v.Kind() == reflect.Pointer, v.Kind() == reflect.Slice:
		return "set"
	case v.CanInt() && v.Int() < 0:
		return "off"
	case v.Type() == reflect.TypeFor[savepoint.Switch]():
		return "on"
	}
	return settings.Redact(fmt.Sprint(v.Interface()))
}

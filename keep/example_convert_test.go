package keep_test

import (
	"context"
	"os"
	"text/template"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// A Quiz has a field whose type belongs to a library, and contains functions and unexported fields.
type Quiz struct {
	question *template.Template
}

func ExampleConvert() {
	quizzes, _, err := keep.Open(savepoint.Memory, keep.Kind[Quiz]{
		Name: "quiz",
		Conversions: []keep.Conversion{keep.Convert(
			func(t *template.Template) (string, error) { return t.Root.String(), nil },
			func(text string) (*template.Template, error) { return template.New("").Parse(text) },
		)},
	})
	if err != nil {
		panic(err)
	}
	defer quizzes.Machines().DB().Close()

	ctx := context.Background()
	if _, err := quizzes.Save(ctx, "q", &Quiz{template.Must(template.New("").Parse("Where is {{.}}?"))}); err != nil {
		panic(err)
	}
	state, err := quizzes.Load(ctx, "q")
	if err != nil {
		panic(err)
	}
	if err := state.Value.question.Execute(os.Stdout, "Oslo"); err != nil {
		panic(err)
	}
	// Output: Where is Oslo?
}

// Package testpb contains the generated messages that the tests and the example use.
package testpb

//go:generate protoc --go_out=. --go_opt=paths=source_relative game.proto legacy.proto

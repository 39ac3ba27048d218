// Package grpctest tests package handover with grpc-go. It is a module of its own, so that the
// library does not depend on gRPC, and it exports nothing.
package grpctest

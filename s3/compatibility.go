package s3

import (
	"context"
	"net/http"

	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// This file adapts the SDK's requests to stores other than Amazon's. Each change is harmless
// elsewhere and so applies to all object stores, because a host name does not reveal what is behind
// it.

// adaptBeforeSigning is an API option that removes from a request what some object stores reject.
func adaptBeforeSigning(stack *middleware.Stack) error {
	adapt := func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler,
	) (middleware.FinalizeOutput, middleware.Metadata, error) {
		if request, ok := in.Request.(*smithyhttp.Request); ok {
			// Google changes this header before it verifies the signature.
			request.Header.Del("Accept-Encoding")
			// This parameter only repeats the name of the operation. ActiveScale rejects it.
			if query := request.URL.Query(); query.Has("x-id") {
				query.Del("x-id")
				request.URL.RawQuery = query.Encode()
			}
		}
		return next.HandleFinalize(ctx, in)
	}
	return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("AdaptBeforeSigning", adapt), "Signing", middleware.Before)
}

// addUnsignedHeaders adds the headers that the signature must not cover.
func addUnsignedHeaders(request *http.Request) {
	// Otherwise net/http would ask for gzip, for which proxies change the ETag.
	request.Header.Set("Accept-Encoding", "identity")
	// Otherwise a Tigris bucket can respond with an outdated object or listing in another region.
	request.Header.Set("X-Tigris-Consistent", "true")
}

// fromGoogle reports whether a response comes from Google Cloud Storage.
func fromGoogle(response *http.Response) bool {
	return response.Header.Get("X-Guploader-Uploadid") != ""
}

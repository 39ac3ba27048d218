package async

import "fmt"

// Call runs fn in a new goroutine and returns a channel that receives its result. If fn panics or
// calls runtime.Goexit, the result is an error that names method.
func Call(method string, fn func() error) <-chan error {
	result := make(chan error, 1)
	go func() {
		err := fmt.Errorf("%s called runtime.Goexit", method)
		defer func() {
			if v := recover(); v != nil {
				err = fmt.Errorf("%s panicked: %v", method, v)
			}
			result <- err
		}()
		err = fn()
	}()
	return result
}

package callback

// GrowStack makes sure that the goroutine's stack has room for a call into the library. A handler's
// goroutine starts with a small stack, which would otherwise be doubled several times in the middle
// of the call. Each time, the runtime looks up and adjusts every frame.
//
//go:noinline
func GrowStack() {
	if never {
		var frame [8 << 10]byte
		use(frame[:])
	}
}

var never bool

//go:noinline
func use([]byte) {}

package journal

// UseCache makes h write through the page cache from now on. Writes stay as durable as they were.
func (h *Handle) UseCache() {
	if h.direct != nil {
		h.direct.Close()
		h.direct = nil
	}
}

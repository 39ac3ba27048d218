package room

import "sync"

// A frame is the result of Game.Frame for one viewer.
type frame struct {
	viewer string
	data   []byte
	err    error
}

// An audience is the connections of one room. Each has a channel that holds its latest frame.
type audience struct {
	mu      sync.Mutex
	viewers map[string]map[chan frame]struct{}
	ended   bool
}

// join returns the channel of a new connection, which is closed when the room has ended.
func (a *audience) join(viewer string) chan frame {
	a.mu.Lock()
	defer a.mu.Unlock()
	latest := make(chan frame, 1)
	if a.ended {
		close(latest)
		return latest
	}
	if a.viewers == nil {
		a.viewers = map[string]map[chan frame]struct{}{}
	}
	if a.viewers[viewer] == nil {
		a.viewers[viewer] = map[chan frame]struct{}{}
	}
	a.viewers[viewer][latest] = struct{}{}
	return latest
}

func (a *audience) leave(viewer string, latest chan frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if delete(a.viewers[viewer], latest); len(a.viewers[viewer]) == 0 {
		delete(a.viewers, viewer)
	}
}

// appendFrames appends an empty frame for each viewer.
func (a *audience) appendFrames(frames []frame) []frame {
	a.mu.Lock()
	defer a.mu.Unlock()
	for viewer := range a.viewers {
		frames = append(frames, frame{viewer: viewer})
	}
	return frames
}

// show passes frames to their connections, in place of any that they have not taken.
func (a *audience) show(frames []frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range frames {
		for latest := range a.viewers[f.viewer] {
			select {
			case <-latest:
			default:
			}
			latest <- f
		}
	}
}

// end closes the channels. Nothing may be shown afterwards.
func (a *audience) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = true
	for _, connections := range a.viewers {
		for latest := range connections {
			close(latest)
		}
	}
}

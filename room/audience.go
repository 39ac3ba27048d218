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
}

func (a *audience) join(viewer string) chan frame {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.viewers == nil {
		a.viewers = map[string]map[chan frame]struct{}{}
	}
	if a.viewers[viewer] == nil {
		a.viewers[viewer] = map[chan frame]struct{}{}
	}
	latest := make(chan frame, 1)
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

// frames returns an empty frame for each viewer.
func (a *audience) frames() []frame {
	a.mu.Lock()
	defer a.mu.Unlock()
	frames := make([]frame, 0, len(a.viewers))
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

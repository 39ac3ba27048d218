package room

import (
	"slices"
	"sync"
)

// A frame is the result of Game.Frame for one viewer.
type frame struct {
	viewer *viewer
	data   []byte
	err    error
}

// A viewer is the connections that share their frames. Each has a channel that holds its latest one.
type viewer struct {
	name        string
	index       int // in audience.viewers
	connections []chan frame
}

// An audience is the connections of one room.
type audience struct {
	mu      sync.Mutex
	viewers []*viewer
	byName  map[string]*viewer
	ended   bool
}

// join returns the channel of a new connection, which is closed when the room has ended.
func (a *audience) join(name string) chan frame {
	a.mu.Lock()
	defer a.mu.Unlock()
	latest := make(chan frame, 1)
	if a.ended {
		close(latest)
		return latest
	}
	v := a.byName[name]
	if v == nil {
		if a.byName == nil {
			a.byName = map[string]*viewer{}
		}
		v = &viewer{name: name, index: len(a.viewers)}
		a.byName[name] = v
		a.viewers = append(a.viewers, v)
	}
	v.connections = append(v.connections, latest)
	return latest
}

func (a *audience) leave(name string, latest chan frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return
	}
	v := a.byName[name]
	i := slices.Index(v.connections, latest)
	if v.connections = slices.Delete(v.connections, i, i+1); len(v.connections) > 0 {
		return
	}
	delete(a.byName, name)
	last := len(a.viewers) - 1
	a.viewers[last].index = v.index
	a.viewers[v.index] = a.viewers[last]
	a.viewers = slices.Delete(a.viewers, last, last+1)
}

// appendFrames appends an empty frame for each viewer.
func (a *audience) appendFrames(frames []frame) []frame {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, v := range a.viewers {
		frames = append(frames, frame{viewer: v})
	}
	return frames
}

// show passes frames to their connections, in place of any that they have not taken.
func (a *audience) show(frames []frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return
	}
	for _, f := range frames {
		for _, latest := range f.viewer.connections {
			select {
			case <-latest:
			default:
			}
			latest <- f
		}
	}
}

// end closes the channels.
func (a *audience) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return
	}
	a.ended = true
	for _, v := range a.viewers {
		for _, latest := range v.connections {
			close(latest)
		}
	}
}

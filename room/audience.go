package room

import (
	"slices"
	"strings"
	"sync"
)

// A frame is the result of Game.Frame for one viewer.
type frame struct {
	data []byte
	err  error
}

// A connection is one loop over Rooms.Frames.
type connection struct {
	viewer string
	latest chan frame // holds the frame that the loop has not taken yet
}

// A delivery is a frame for a connection.
type delivery struct {
	connection
	frame
}

// An audience is the connections of one room.
type audience struct {
	mu          sync.Mutex
	connections []connection // sorted by viewer
	ended       bool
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
	i, _ := slices.BinarySearchFunc(a.connections, viewer, func(c connection, viewer string) int {
		return strings.Compare(c.viewer, viewer)
	})
	a.connections = slices.Insert(a.connections, i, connection{viewer, latest})
	return latest
}

func (a *audience) leave(latest chan frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.connections = slices.DeleteFunc(a.connections, func(c connection) bool { return c.latest == latest })
}

// appendDeliveries appends an empty delivery for each connection, sorted by viewer.
func (a *audience) appendDeliveries(list []delivery) []delivery {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.connections {
		list = append(list, delivery{connection: c})
	}
	return list
}

// show passes frames to their connections, in place of any that they have not taken.
func (a *audience) show(list []delivery) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return
	}
	for _, d := range list {
		if len(d.latest) > 0 {
			select {
			case <-d.latest:
			default:
			}
		}
		d.latest <- d.frame
	}
}

// end closes the channels.
func (a *audience) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = true
	for _, c := range a.connections {
		close(c.latest)
	}
	a.connections = nil
}

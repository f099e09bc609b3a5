package periodic

import "sync/atomic"

// Latest holds a value that one goroutine replaces while others read it. Before the first Store it holds the zero
// value.
type Latest[T any] struct{ value atomic.Pointer[T] }

// Load returns the last stored value.
func (l *Latest[T]) Load() (value T) {
	if stored := l.value.Load(); stored != nil {
		value = *stored
	}
	return value
}

// Store replaces the value.
func (l *Latest[T]) Store(value T) { l.value.Store(&value) }

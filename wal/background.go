package wal

import "sync"

// background runs jobs one after another, while the writer goes on. After the first job that fails, the log takes no more writes.
type background struct {
	failure *failure
	spawn   func(func()) // starts a goroutine; in tests it runs the function at once, so that the order of steps is fixed

	mu     sync.Mutex
	newest chan struct{} // a channel that is closed when the newest background job is done
}

func newBackground(f *failure, spawn func(func())) *background {
	if spawn == nil {
		spawn = func(run func()) { go run() }
	}
	b := &background{failure: f, spawn: spawn, newest: make(chan struct{})}
	close(b.newest)
	return b
}

// enqueue runs a job after all earlier jobs.
func (b *background) enqueue(job func() error) {
	done := make(chan struct{})
	b.mu.Lock()
	before := b.newest
	b.newest = done
	b.mu.Unlock()
	b.spawn(func() {
		defer close(done)
		<-before
		if err := job(); err != nil {
			_ = b.failure.recordError(err)
		}
	})
}

// idle returns a channel that is closed when all present jobs are done.
func (b *background) idle() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.newest
}

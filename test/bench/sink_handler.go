package main

import (
	"io"
	"net/http"
	"sync"

	"github.com/highlander-io/highlander/internal/wire"
)

// sinkHandler returns a handler for remote write 1.0 that passes each request to store, while it holds mu.
func sinkHandler(mu *sync.Mutex, store func(*wire.Request)) http.Handler {
	var scan wire.Request
	var raw []byte
	decodeAndStore := func(body []byte) (err error) {
		mu.Lock()
		defer mu.Unlock()
		if raw, err = wire.Decompress(raw, body, 1<<30); err != nil {
			return err
		}
		if err = scan.Index(raw); err != nil {
			return err
		}
		store(&scan)
		return nil
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err == nil {
			err = decodeAndStore(body)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
}

package api

import (
	"encoding/json"
	"net/http"
)

// Respond writes a JSON answer.
func Respond(w http.ResponseWriter, status int, document any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false) // people read the answer too, and copy URLs from it
	_ = encoder.Encode(document) // it fails only if the client is gone
}

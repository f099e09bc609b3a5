package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/proof"
)

// routineBodyMax is large enough for the findings of hundreds of groups.
const routineBodyMax = 4 << 20

// routineHandler is like commandHandler, but for the requests that verify and refill send to the leader automatically.
// They are not operator commands, so they are not logged as such.
func routineHandler[T api.LeaseChange | proof.Run](run func(context.Context, T) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var arguments T
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, routineBodyMax)).Decode(&arguments); err != nil {
			respondError(w, fmt.Errorf("%w: %w", api.ErrBadInput, err))
			return
		}
		if err := run(r.Context(), arguments); err != nil {
			respondError(w, err)
			return
		}
		api.Respond(w, http.StatusOK, struct{}{})
	}
}

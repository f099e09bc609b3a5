package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/proof"
)

// routineBodyMax has room for the findings of hundreds of groups.
const routineBodyMax = 4 << 20

// routineHandler is commandHandler for what verify and refill tell the leader by themselves. That is no operator's command,
// and is not logged as one.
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

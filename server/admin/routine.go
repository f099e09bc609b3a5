package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
)

// routineBodyMax is large enough for the findings of hundreds of groups.
const routineBodyMax = 4 << 20

// routineHandler serves a request that verify or refill sends to the leader automatically. It decodes the JSON body,
// calls run, and responds with the error or an empty object. Unlike an operator's command, the request is not logged.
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

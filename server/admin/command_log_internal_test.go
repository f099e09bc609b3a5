package admin

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLogOfACommandHasNamedFieldsAndWhoStartedIt(t *testing.T) {
	for header, message := range map[string]string{"": "an operator's command", "true": "an automatic verify or refill"} {
		var log strings.Builder
		h := &adminHandler{Deps{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, api.GapPath, strings.NewReader(`{"op":"close","group":"prod"}`))
		request.Header.Set(api.UnattendedHeader, header)
		commandHandler(h, func(context.Context, api.GapChange) (api.GapEffect, error) {
			return api.GapEffect{Gaps: []api.Gap{{ID: 3}}}, nil
		})(httptest.NewRecorder(), request)
		for _, want := range []string{message, "arguments.group=prod arguments.op=close", `result.gaps="[{\"id\":3,`} {
			expect.Equal(t, want+" in "+log.String(), strings.Contains(log.String(), want), true)
		}
		expect.Equal(t, "Go syntax in "+log.String(), strings.Contains(log.String(), "<nil>"), false)
	}
}

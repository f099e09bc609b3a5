package server_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server"
)

func TestEmbeddingProgramMustNameTheBinary(t *testing.T) {
	c := config.Default()
	c.Storage.Path = t.TempDir()
	c.Verify.RefillGaps = true
	_, err := server.Open(t.Context(), server.Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
	if err == nil || !strings.Contains(err.Error(), "server.Options.Binary") {
		t.Fatalf("got %v", err)
	}
}

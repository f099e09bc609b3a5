package chart

import (
	"log/slog"
	"os"
	"testing"

	"github.com/highlander-io/highlander/test/harness"
)

func TestMain(m *testing.M) {
	slog.SetLogLoggerLevel(slog.LevelWarn) // Helm reports each symbolic link of the chart
	os.Exit(harness.Main(m))
}

package cli

import (
	"context"
	"io"
	"log/slog"
	"testing"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
)

// levelOf returns the lowest level that skep logs with a given command line.
func levelOf(t *testing.T, debug string, args ...string) slog.Level {
	t.Helper()
	root := newRootCommand(func(name string) string { return map[string]string{"DEBUG": debug}[name] })
	var logger *slog.Logger
	root.AddCommand(&cobra.Command{Use: "probe", RunE: func(cmd *cobra.Command, _ []string) (err error) {
		logger, err = command.NewLogger(cmd)
		return err
	}})
	root.SetErr(io.Discard)
	root.SetArgs(append(args, "probe"))
	if err := root.Execute(); err != nil {
		t.Fatal(err)
	}
	for _, level := range []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError, slog.LevelError + 4} {
		if logger.Enabled(context.Background(), level) {
			return level
		}
	}
	return slog.LevelError + 8
}

func TestLog_hasTheRequestedLevel(t *testing.T) {
	for _, tc := range []struct {
		name, debug string
		args        []string
		want        slog.Level
	}{
		{"no setting", "", nil, slog.LevelInfo},
		{"--debug", "", []string{"--debug"}, slog.LevelDebug},
		{"$DEBUG", "1", nil, slog.LevelDebug},
		{"$DEBUG is true", "true", nil, slog.LevelDebug},
		{"$DEBUG is false", "false", nil, slog.LevelInfo},
		{"$DEBUG is another program's", "app:*", nil, slog.LevelInfo},
		{"--debug=false takes $DEBUG back", "1", []string{"--debug=false"}, slog.LevelInfo},
		{"a level overrides $DEBUG", "1", []string{"--log-level", "warn"}, slog.LevelWarn},
		{"a level overrides --debug", "", []string{"--debug", "-l", "error"}, slog.LevelError},
		{"an explicit default level overrides --debug", "", []string{"--debug", "-l", "info"}, slog.LevelInfo},
		{"fatal", "", []string{"-l", "fatal"}, slog.LevelError + 4},
		{"panic", "", []string{"-l", "panic"}, slog.LevelError + 8},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := levelOf(t, tc.debug, tc.args...); got != tc.want {
				t.Errorf("logs from %v on, want %v", got, tc.want)
			}
		})
	}
}

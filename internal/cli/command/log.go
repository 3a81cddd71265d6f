package command

import (
	"fmt"
	"log/slog"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// The levels above error, which suppress almost everything.
const (
	// Levels above error, which log almost nothing.
	levelFatal = slog.LevelError + 4
	levelPanic = slog.LevelError + 8
)

// AddLogFlags adds --debug and --log-level to a command and its subcommands.
func AddLogFlags(cmd *cobra.Command, getenv func(string) string) {
	// Other programs use DEBUG, too, with all kinds of values. Ignore those that are not
	// booleans.
	debug, _ := strconv.ParseBool(getenv("DEBUG"))
	cmd.PersistentFlags().Bool("debug", debug, "same as --log-level debug, unless --log-level is set (default: $DEBUG)")
	cmd.PersistentFlags().StringP("log-level", "l", "info", "log level: debug, info, warn, error, fatal or panic")
}

// LogLevel returns the log level set by the flags.
func LogLevel(cmd *cobra.Command) (slog.Level, error) {
	given, err := cmd.Flags().GetString("log-level")
	if err != nil {
		return 0, err
	}
	if debug, _ := cmd.Flags().GetBool("debug"); debug && !cmd.Flags().Changed("log-level") {
		given = "debug"
	}
	switch strings.ToLower(given) {
	case "debug":
		return slog.LevelDebug, nil
	case "info":
		return slog.LevelInfo, nil
	case "warn", "warning":
		return slog.LevelWarn, nil
	case "error":
		return slog.LevelError, nil
	case "fatal":
		return levelFatal, nil
	case "panic":
		return levelPanic, nil
	}
	// Scripts may match this wording of standalone Swarm, although skep does not use logrus.
	return 0, fmt.Errorf("not a valid logrus Level: %q", given)
}

// NewLogger returns a logger that writes to the command's standard error with the log level set
// by the flags.
func NewLogger(cmd *cobra.Command) (*slog.Logger, error) {
	level, err := LogLevel(cmd)
	if err != nil {
		return nil, err
	}
	return slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: level})), nil
}

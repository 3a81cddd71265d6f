package raftlog

import (
	"context"
	"fmt"
	"log/slog"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// zapLogger forwards the logs of etcd's wal to logger. Apart from warnings about slow disks they only
// repeat returned errors, so they are logged for debugging.
func zapLogger(logger *slog.Logger) *zap.Logger {
	// Fatal errors must end the manager, not the process: guard recovers the panic.
	return zap.New(&slogCore{logger: logger}, zap.WithFatalHook(zapcore.WriteThenPanic))
}

type slogCore struct {
	logger *slog.Logger
}

var _ zapcore.Core = (*slogCore)(nil)

func level(l zapcore.Level) slog.Level {
	if l >= zapcore.WarnLevel {
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

func (c *slogCore) Enabled(l zapcore.Level) bool {
	return c.logger.Enabled(context.Background(), level(l))
}

func (c *slogCore) With(fields []zapcore.Field) zapcore.Core {
	return &slogCore{logger: c.logger.With(attributes(fields)...)}
}

func (c *slogCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(entry.Level) {
		return checked.AddCore(entry, c)
	}
	return checked
}

func (c *slogCore) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	c.logger.Log(context.Background(), level(entry.Level), "raft log: "+entry.Message, attributes(fields)...)
	return nil
}

func (c *slogCore) Sync() error { return nil }

func attributes(fields []zapcore.Field) []any {
	encoder := zapcore.NewMapObjectEncoder()
	for _, field := range fields {
		field.AddTo(encoder)
	}
	var all []any
	for key, value := range encoder.Fields {
		all = append(all, slog.Any(key, value))
	}
	return all
}

// guard converts a panic of etcd's wal, which it uses for some disk errors, to an error.
func guard(call func() error) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case error:
			err = fmt.Errorf("etcd's wal: %w", p)
		default:
			err = fmt.Errorf("etcd's wal: %v", p)
		}
	}()
	return call()
}
